# The manifest of release 0.2.0, from which test_pods.py upgrades.
apiVersion: v1
kind: ConfigMap
metadata:
  name: warren
  labels: {app: warren}
data:
  10-settings.conf: |
    cluster_name = warren
    disk_free_limit.absolute = 1GB
    log.console.formatter = json
---
apiVersion: v1
kind: Service
metadata:
  name: warren-nodes
  labels: {app: warren}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: warren}
  ports:
    - {name: peers, port: 25672}
---
apiVersion: v1
kind: Service
metadata:
  name: warren
  labels: {app: warren}
spec:
  selector: {app: warren}
  ports:
    - {name: amqp, port: 5672}
    - {name: http, port: 15672}
    - {name: stream, port: 5552}
    - {name: mqtt, port: 1883}
    - {name: web-mqtt, port: 15675}
    - {name: stomp, port: 61613}
    - {name: web-stomp, port: 15674}
    - {name: web-amqp, port: 15678}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: warren
  labels: {app: warren}
spec:
  podSelector:
    matchLabels: {app: warren}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 5672}
        - {port: 15672}
        - {port: 5552}
        - {port: 1883}
        - {port: 15675}
        - {port: 61613}
        - {port: 15674}
        - {port: 15678}
    - from:
        - podSelector:
            matchLabels: {app: warren}
      ports:
        - {port: 25672}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: warren
  labels: {app: warren}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: warren}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: warren
  labels: {app: warren}
spec:
  serviceName: warren-nodes
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: warren}
  template:
    metadata:
      labels: {app: warren}
    spec:
      enableServiceLinks: false
      terminationGracePeriodSeconds: 3600
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: warren}
      containers:
        - name: warren
          image: warren:latest
          imagePullPolicy: IfNotPresent
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: WARREN_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: WARREN_CLUSTER_FORMATION_CLASSIC_CONFIG_NODES_1
              value: warren-0@warren-0.warren-nodes.$(NAMESPACE).svc.cluster.local
            - name: WARREN_CLUSTER_FORMATION_CLASSIC_CONFIG_NODES_2
              value: warren-1@warren-1.warren-nodes.$(NAMESPACE).svc.cluster.local
            - name: WARREN_CLUSTER_FORMATION_CLASSIC_CONFIG_NODES_3
              value: warren-2@warren-2.warren-nodes.$(NAMESPACE).svc.cluster.local
            - name: WARREN_CLUSTER_SECRET
              valueFrom: {secretKeyRef: {name: warren, key: cluster-secret}}
            - name: WARREN_CLUSTER_ALLOW_UNENCRYPTED
              value: "true"
            - name: WARREN_DEFAULT_USER
              valueFrom: {secretKeyRef: {name: warren, key: user}}
            - name: WARREN_DEFAULT_PASS
              valueFrom: {secretKeyRef: {name: warren, key: password}}
          ports:
            - {name: amqp, containerPort: 5672}
            - {name: http, containerPort: 15672}
            - {name: stream, containerPort: 5552}
            - {name: mqtt, containerPort: 1883}
            - {name: web-mqtt, containerPort: 15675}
            - {name: stomp, containerPort: 61613}
            - {name: web-stomp, containerPort: 15674}
            - {name: web-amqp, containerPort: 15678}
            - {name: peers, containerPort: 25672}
          startupProbe:
            exec: {command: [warren, check, alive]}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 360
          livenessProbe:
            exec: {command: [warren, check, alive]}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            exec: {command: [warren, check, ready]}
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            preStop:
              exec:
                command:
                  - bash
                  - -c
                  - |
                    as=(--user "$WARREN_DEFAULT_USER" --password "$WARREN_DEFAULT_PASS")
                    until warren check quorum "${as[@]}"; do sleep 1; done
                    warren drain "${as[@]}"
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/warren}
            - {name: configuration, mountPath: /etc/warren/conf.d, readOnly: true}
      volumes:
        - name: configuration
          configMap: {name: warren}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
