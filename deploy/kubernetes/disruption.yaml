# Any two nodes may share a partition, which needs two of its three owners.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kvnode
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: kvnode
