# See docs/deployment.md "Kubernetes".
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

resources:
  - services.yaml
  - statefulset.yaml
  - disruption.yaml
  # Label the pods of Python clients kvnode-client=true before you enable this.
  # - networkpolicy.yaml
  # Regular backups. Enable their Secret below, too.
  # - backup.yaml

images:
  - name: kvctl
    newTag: 0.10.0

# The Secret's name ends with a hash of these files, so after a change roll.sh restarts the pods.
secretGenerator:
  - name: kvnode-keys
    files:
      - keys/nodes.key
      - keys/identities
      - keys/doors.crt
      - keys/doors.pem
  # - name: kvctl-backup
  #   files: [keys/backup.key]
