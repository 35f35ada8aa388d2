# The number of nodes, from 3 to 31.
replicas: 3
# To lower `replicas`, set this to the same number. A Job then removes the surplus nodes for good. 0 allows no removal.
scaleDownTo: 0

# The name of the objects. By default it is RELEASE, or RELEASE-warren in a dependency. It cannot be changed later.
fullnameOverride: ""
# The chart also accepts `enabled`, for a parent chart's `condition`, and `global`. It reads neither.

# Build the image from Cluster/packaging/Dockerfile.
image:
  repository: warren
  # "" is the appVersion of Chart.yaml. So is no value, except that a cluster which runs `latest` keeps that.
  tag:
  pullPolicy: IfNotPresent
imagePullSecrets: []
# The pods' user and group. 0 leaves them to the platform, as OpenShift requires. Do not change it later.
userID: 999

# An existing Secret with the keys `user`, `password` and `cluster-secret`; by default it has the objects' name. The
# chart generates no secrets, so that no upgrade can change them. The hooks log in as this user, who must remain an
# administrator with this password.
secretName: ""

# Lines of warren.conf. A change restarts the pods one at a time. Keep the management ports, which the hooks use.
# The lines go into a ConfigMap, so write a password as $(VARIABLE), and take that from a Secret with `extraEnv`.
settings: ""

# Further entries for the nodes' `env`, `envFrom`, `volumes` and `volumeMounts`, in Kubernetes' format. The volume names
# `data`, `configuration` and `tls` are taken.
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []

# The ports of the Service and the NetworkPolicy besides AMQP and HTTP. Turn their listeners on in `settings`.
ports:
  stream: 5552
  mqtt: 1883
  web-mqtt: 15675
  stomp: 61613
  web-stomp: 15674
  web-amqp: 15678

tls:
  # An existing Secret with `tls.crt`, `tls.key` and `ca.crt`. It replaces the nodes' generated certificates, and the
  # ports 5672 and 15672 with 5671 and 15671. The certificate must allow server and client authentication, and list
  # *.NAME-nodes.NAMESPACE.svc.CLUSTER_DOMAIN and the names that clients use.
  secretName: ""
  # With TLS, these replace `ports`.
  ports:
    stream-tls: 5551
    mqtt-tls: 8883
    stomp-tls: 61614

# Kubernetes refuses to change these after the installation. Enlarge the volume claims themselves instead.
storage:
  size: 10Gi
  className: ""

resources:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {memory: 1Gi}

zones:
  # The pods are spread by this label of the machines, and each node takes its zone from the same label of its pod.
  # Kubernetes 1.35 and later copy topology.kubernetes.io/zone and /region to the pod, but no other label.
  topologyKey: topology.kubernetes.io/zone
  # Leaves a pod pending if it would make the spread uneven, or if no machine has the label.
  required: false
nodeSelector: {}
tolerations: []

# Rebuilds the replicas of an absent node on other nodes. With three zones, each needs at least two pods.
selfHealing:
  enabled: false
  # Seconds of absence. Allow more than the replacement of a pod takes.
  after: 1800
  # How many replicas are rebuilt at a time.
  concurrency: 32

# In seconds.
timeouts:
  # How long a terminating pod waits until no queue needs it. Allow enough time to copy a full disk.
  stop: 3600
  # How much of that time it waits for pods that are down.
  down: 120
  # How long a scale-down waits for the replicas of each node to move. Give Helm a --timeout that covers all nodes.
  scaleDown: 3600

# Needs the Prometheus Operator. Opens port 15692, or 15691 with TLS, where the metrics need no login.
serviceMonitor:
  enabled: false
  interval: 15s
  # The labels by which your Prometheus selects ServiceMonitors.
  labels: {}
  # The NetworkPolicy's peers for that port. By default, the Operator's Prometheus pods in any namespace.
  from: []

clusterDomain: cluster.local
