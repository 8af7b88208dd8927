# The names of the pods. Members must find each other before any of them can be ready.
apiVersion: v1
kind: Service
metadata:
  name: kvnode
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: kvnode
  ports:
    - { name: native, port: 7001 }
    - { name: metrics, port: 9101 }
---
# Ready pods only. Any of them serves any key to a Redis client.
apiVersion: v1
kind: Service
metadata:
  name: kvnode-redis
spec:
  selector:
    app.kubernetes.io/name: kvnode
  ports:
    - { name: redis, port: 8001 }
---
# The same for DynamoDB clients.
apiVersion: v1
kind: Service
metadata:
  name: kvnode-dynamodb
spec:
  selector:
    app.kubernetes.io/name: kvnode
  ports:
    - { name: dynamodb, port: 10001 }
