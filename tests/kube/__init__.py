"""`make test-kube`: the image, the compose file and the manifests, as far as no container engine is needed.

test_compose.py     each service of the compose file, on a host of its own
test_manifests.py   docs/deployment.md "Kubernetes", against a real control plane
test_unit.py        docs/deployment.md "systemd", up to a node that serves as its user
containers.py       the steps of the Containerfile, and containers as network and mount namespaces
kubernetes.py       etcd, API server and controller manager, and what stands in for kubelet and DNS
"""
