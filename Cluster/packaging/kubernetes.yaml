# Three nodes in Kubernetes. Cluster/packaging/render-manifest generates this file from the Helm chart.
#   kubectl create secret generic warren --from-literal=user=admin --from-literal=password="$(openssl rand -hex 16)" \
#       --from-literal=cluster-secret="$(openssl rand -hex 32)"
#   kubectl apply -f Cluster/packaging/kubernetes.yaml
# Clients connect to amqp://warren:5672; the HTTP port is 15672. Build `image` from the Dockerfile next to this file.
---
# Only Warren nodes may connect to the peer port. Network plugins without NetworkPolicy support ignore this.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: "warren"
  labels: {app: "warren"}
spec:
  podSelector:
    matchLabels: {app: "warren"}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 5672}
        - {port: 15672}
        - {port: 1883}
        - {port: 61613}
        - {port: 5552}
        - {port: 15678}
        - {port: 15675}
        - {port: 15674}
    - from:
        - podSelector:
            matchLabels: {app: "warren"}
      ports:
        - {port: 25672}
        # Only for cluster_formation.peer_discovery_backend = dns.
        - {port: 25672, protocol: UDP}
---
# A queue with three replicas tolerates the loss of one pod, however many pods there are.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "warren"
  labels: {app: "warren"}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: "warren"}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: "warren"
  labels: {app: "warren"}
data:
  # Read as /etc/warren/conf.d/10-settings.conf; any key is allowed. The probes below use http://127.0.0.1:15672. With
  # another management port, or only HTTPS, pass them that address with `--node`.
  10-settings.conf: |
    cluster_name = warren
    disk_free_limit.absolute = 1GB
    log.console.formatter = json
    # Remove the comment signs to turn on more protocols. The service and the network policy have their ports.
    #stream.listeners.tcp.1 = 5552
    #mqtt.listeners.tcp.1 = 1883
    #web_mqtt.tcp.port = 15675
    #web_mqtt.allow_origins.1 = https://app.example.com
    #stomp.listeners.tcp.1 = 61613
    #web_stomp.tcp.port = 15674
    #web_stomp.allow_origins.1 = https://app.example.com
    #web_amqp.tcp.port = 15678
    #web_amqp.allow_origins.1 = https://app.example.com
---
# The nodes discover each other through the DNS names of this service, even before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: warren-nodes
  labels: {app: "warren"}
  annotations: {warren/values: "."}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: "warren"}
  ports:
    - {name: peers, port: 25672}
---
# The service for clients. It routes only to nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: "warren"
  labels: {app: "warren"}
spec:
  selector: {app: "warren"}
  ports:
    - {name: "amqp", port: 5672}
    - {name: "http", port: 15672}
    - {name: "mqtt", port: 1883}
    - {name: "stomp", port: 61613}
    - {name: "stream", port: 5552}
    - {name: "web-amqp", port: 15678}
    - {name: "web-mqtt", port: 15675}
    - {name: "web-stomp", port: 15674}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "warren"
  labels: {app: "warren"}
  annotations:
    warren/storage-size: "10Gi"
spec:
  serviceName: warren-nodes
  # From 3 to 31. Without Helm, run `warren cluster forget` before a pod goes (see docs/reference/kubernetes.md).
  replicas: 3
  # A node is ready only when a majority is running, so the pods must start in parallel.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: "warren"}
  template:
    metadata:
      labels: {app: "warren"}
    spec:
      # Service variables such as WARREN_PORT would mix with the variables that configure Warren.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      # A terminating pod waits until it can stop without the loss of a quorum (see preStop below). If another pod has a
      # new, empty disk, that lasts until all data is copied, so allow enough time to copy a full disk.
      terminationGracePeriodSeconds: 3600
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: "topology.kubernetes.io/zone"
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: "warren"}
      # A second spread constraint would have no effect on machines without a zone label.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: "warren"}
      containers:
        - name: warren
          image: "warren:0.6.0"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            # Pod warren-0 is node 1, and so on. The name is also in the pod's own /etc/hosts, so a node can
            # listen on it before the cluster's DNS has a record for it.
            - name: WARREN_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # Kubernetes 1.35 and later copy the zone label from the machine. Without it, the node has no zone.
            - name: WARREN_NODE_TAGS_AZ
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: RUNTIME_DIRECTORY
              value: /run/warren
            - name: WARREN_CLUSTER_FORMATION_PEER_DISCOVERY_BACKEND
              value: k8s
            - name: WARREN_CLUSTER_FORMATION_K8S_HOSTNAME_SUFFIX
              value: .warren-nodes.$(NAMESPACE).svc.cluster.local
            # The first three pods form the cluster, and any others join it. Scaling does not change this number.
            - name: WARREN_CLUSTER_FORMATION_TARGET_CLUSTER_SIZE_HINT
              value: "3"
            - name: WARREN_CLUSTER_SECRET
              valueFrom: {secretKeyRef: {name: "warren", key: cluster-secret}}
            # The nodes encrypt their links, except to pods of release 0.5.0 during a rollout.
            - name: WARREN_CLUSTER_ALLOW_UNENCRYPTED
              value: "true"
            - name: WARREN_DEFAULT_USER
              valueFrom: {secretKeyRef: {name: "warren", key: user}}
            - name: WARREN_DEFAULT_PASS
              valueFrom: {secretKeyRef: {name: "warren", key: password}}
          ports:
            - {name: "amqp", containerPort: 5672}
            - {name: "http", containerPort: 15672}
            - {name: "mqtt", containerPort: 1883}
            - {name: "stomp", containerPort: 61613}
            - {name: "stream", containerPort: 5552}
            - {name: "web-amqp", containerPort: 15678}
            - {name: "web-mqtt", containerPort: 15675}
            - {name: "web-stomp", containerPort: 15674}
            - {name: peers, containerPort: 25672}
          # A starting node reads its whole data directory before it responds; the probe allows half an hour. A node
          # that cannot serve clients still counts as alive, because a restart would not help it. A node that
          # fails either probe hangs, so it does not get the pod's long grace period.
          startupProbe:
            exec: {command: [warren, check, alive]}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 360
            terminationGracePeriodSeconds: 30
          livenessProbe:
            exec: {command: [warren, check, alive]}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          # Fails until a node that lost its disk has caught up, so that a rollout waits for it.
          readinessProbe:
            exec: {command: [warren, check, ready]}
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            preStop:
              exec:
                # Waits until no queue would lose its quorum, unless waiting cannot help, and says so in the pod's log.
                # Then moves leaders and clients to the other nodes, for which the user must be an administrator.
                command:
                  - bash
                  - -c
                  - |
                    as=(--user="$WARREN_DEFAULT_USER" --password-file=-)
                    printenv WARREN_DEFAULT_PASS |
                    warren await-online-quorum-plus-one --before-stop --timeout 3540 --down-timeout 120 "${as[@]}" \
                        2>&1 | tee -a /proc/1/fd/2
                    printenv WARREN_DEFAULT_PASS |
                    warren drain --request-timeout 30 "${as[@]}"
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 500m
              memory: 1Gi
          volumeMounts:
            - {name: data, mountPath: /var/lib/warren}
            - {name: memory, mountPath: /run/warren}
            - {name: configuration, mountPath: /etc/warren/conf.d, readOnly: true}
      volumes:
        # It outlives the container but not the pod, so that a node can tell a restart from a restored volume.
        - name: memory
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        - name: configuration
          configMap: {name: "warren"}
  # The claims outlive their pods, so that a scale-down that skips `warren cluster forget` deletes no data.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: "10Gi"}
