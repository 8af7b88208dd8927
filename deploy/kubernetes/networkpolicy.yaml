# Only nodes and labelled clients of this namespace reach the nodes' own port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: kvnode
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: kvnode
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: kvnode
        - podSelector:
            matchLabels:
              kvnode-client: "true"
      ports:
        - port: native
    - ports:
        - port: redis
        - port: sentinel
        - port: dynamodb
        - port: metrics
