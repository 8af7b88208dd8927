# See docs/backups.md "Run it as a service".
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kvctl-backup
spec:
  serviceName: kvctl-backup
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: kvctl-backup
  template:
    metadata:
      labels:
        app.kubernetes.io/name: kvctl-backup
        kvnode-client: "true"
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
      containers:
        - name: backup
          image: kvctl
          command: [kvctl, backup, create, /backups, --every, 1m, --keep, 1d]
          env:
            - name: KVCTL_CONNECT
              value: kvnode-0.kvnode:7001,kvnode-1.kvnode:7001,kvnode-2.kvnode:7001
            - name: KVCTL_KEY
              value: /run/secrets/kvctl/backup.key
            # A merge in this pod keeps its progress here.
            - name: KVCTL_HOME
              value: /backups/.kvctl
          resources:
            requests: { cpu: 100m, memory: 256Mi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: backups, mountPath: /backups }
            - { name: key, mountPath: /run/secrets/kvctl, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: key
          secret: { secretName: kvctl-backup, defaultMode: 0440 }
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: backups
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 200Gi }
