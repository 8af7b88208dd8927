apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kvnode
spec:
  serviceName: kvnode
  # Change this only as docs/deployment.md "Scale" says.
  replicas: 3
  # The founders wait for each other.
  podManagementPolicy: Parallel
  # Under that policy a rolling update may stop a pod while another one is down. roll.sh does not.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels:
      app.kubernetes.io/name: kvnode
  template:
    metadata:
      labels:
        app.kubernetes.io/name: kvnode
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: kvnode
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          # Use DoNotSchedule if the machines have zones. Without zones it would schedule no pod.
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: kvnode
      containers:
        - name: kvnode
          image: kvctl
          # The first three pods found the cluster, and later ones join it. Either flag counts
          # only for an empty volume.
          command:
            - sh
            - -c
            - |
              case $KVNODE_NAME in
              kvnode-[012]) exec kvnode run --bootstrap "$FOUNDERS" ;;
              *) exec kvnode run --join "$KVCTL_CONNECT" ;;
              esac
          env:
            - name: KVNODE_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            # Kubernetes copies this label from the machine to the pod from 1.35 on. Without it
            # the node has no rack.
            - name: KVNODE_RACK
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: DOMAIN
              value: kvnode.$(NAMESPACE).svc
            - name: FOUNDERS
              value: kvnode-0=kvnode-0.$(DOMAIN):7001,kvnode-1=kvnode-1.$(DOMAIN):7001,kvnode-2=kvnode-2.$(DOMAIN):7001
            - name: KVNODE_CLUSTER
              value: $(NAMESPACE)
            - name: KVNODE_ADVERTISE
              value: $(KVNODE_NAME).$(DOMAIN):7001
            - name: KVNODE_REDIS
              value: 0.0.0.0:8001
            - name: KVNODE_DYNAMODB
              value: 0.0.0.0:10001
            # For applications that fail over by Sentinel (docs/failover.md):
            # - name: KVNODE_SENTINEL
            #   value: 0.0.0.0:11001
            - name: KVNODE_KEY
              value: /run/secrets/kvnode/nodes.key
            - name: KVNODE_IDENTITIES
              value: /run/secrets/kvnode/identities
            - name: KVNODE_TLS_CERT
              value: /run/secrets/kvnode/doors.crt
            - name: KVNODE_TLS_KEY
              value: /run/secrets/kvnode/doors.pem
            # For `kubectl exec kvnode-0 -- kvctl ...`.
            - name: KVCTL_CONNECT
              value: kvnode-0.$(DOMAIN):7001,kvnode-1.$(DOMAIN):7001,kvnode-2.$(DOMAIN):7001
            - name: KVCTL_KEY
              value: $(KVNODE_KEY)
          ports:
            - { name: native, containerPort: 7001 }
            - { name: redis, containerPort: 8001 }
            - { name: dynamodb, containerPort: 10001 }
            - { name: sentinel, containerPort: 11001 }
            - { name: metrics, containerPort: 9101 }
          # /healthz answers from the first second on, so a long start needs no probe of its own.
          livenessProbe:
            httpGet: { path: /healthz, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 2
          # Services go on sending new connections to a pod for a moment after it is deleted.
          lifecycle:
            preStop:
              exec: { command: [sleep, "5"] }
          resources:
            requests: { cpu: "1", memory: 512Mi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/kvnode }
            - { name: keys, mountPath: /run/secrets/kvnode, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: keys
          secret: { secretName: kvnode-keys, defaultMode: 0440 }
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
