# Three nodes with keys, on one machine. See docs/deployment.md "Compose".
name: kvnode

x-image: &image
  image: kvctl:0.10.0
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *image
  restart: unless-stopped
  stop_grace_period: 30s
  depends_on:
    keys: { condition: service_completed_successfully }
  healthcheck:
    test: [CMD, python, -c, "import urllib.request as r; r.urlopen('http://127.0.0.1:9101/readyz')"]
    interval: 10s
    start_period: 1m

x-settings: &settings
  KVNODE_BOOTSTRAP: n1=n1:7001,n2=n2:7001,n3=n3:7001
  KVNODE_KEY: /var/lib/kvnode-keys/nodes.key
  KVNODE_IDENTITIES: /var/lib/kvnode-keys/identities
  KVNODE_REDIS: 0.0.0.0:8001
  KVNODE_DYNAMODB: 0.0.0.0:10001
  # For applications that fail over by Sentinel (docs/failover.md):
  # KVNODE_SENTINEL: 0.0.0.0:11001
  # Redis passwords and items cross the project's own network without TLS. No port is published.
  KVNODE_INSECURE_LISTEN: "true"
  KVCTL_CONNECT: n1:7001,n2:7001,n3:7001
  KVCTL_KEY: /var/lib/kvnode-keys/admin.key

services:
  keys:
    <<: *image
    volumes: ["keys:/var/lib/kvnode-keys"]
    command:
      - sh
      - -ec
      - |
        cd /var/lib/kvnode-keys
        test -e nodes.key || kvctl auth new nodes --role node --dir .
        test -e admin.key || kvctl auth new admin --role admin --password --dir .
  n1:
    <<: *node
    environment: { <<: *settings, KVNODE_NAME: n1, KVNODE_ADVERTISE: "n1:7001" }
    volumes: ["n1:/var/lib/kvnode", "keys:/var/lib/kvnode-keys:ro"]
  n2:
    <<: *node
    environment: { <<: *settings, KVNODE_NAME: n2, KVNODE_ADVERTISE: "n2:7001" }
    volumes: ["n2:/var/lib/kvnode", "keys:/var/lib/kvnode-keys:ro"]
  n3:
    <<: *node
    environment: { <<: *settings, KVNODE_NAME: n3, KVNODE_ADVERTISE: "n3:7001" }
    volumes: ["n3:/var/lib/kvnode", "keys:/var/lib/kvnode-keys:ro"]

volumes:
  keys:
  n1:
  n2:
  n3:
