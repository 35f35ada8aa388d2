{{- include "warren.checkScaleDown" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "warren.fullname" . | quote }}
  labels: {{ include "warren.labels" . }}
  annotations:
    warren/storage-size: {{ quote .Values.storage.size }}
    {{- with .Values.scaleDownTo }}
    warren/scaled-down-to: {{ quote . }}
    {{- end }}
spec:
  serviceName: {{ include "warren.fullname" . }}-nodes
  # From 3 to 31. Without Helm, run `warren cluster forget` before a pod goes (see docs/reference/kubernetes.md).
  replicas: {{ .Values.replicas }}
  # A node is ready only when a majority is running, so the pods must start in parallel.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ include "warren.labels" . }}
  template:
    metadata:
      labels: {{ include "warren.labels" . }}
      {{- with .Values.settings }}
      annotations: {checksum/settings: {{ sha256sum . | quote }}}
      {{- end }}
    spec:
      {{- include "warren.pod" . | nindent 6 }}
      # A terminating pod waits until it can stop without the loss of a quorum (see preStop below). If another pod has a
      # new, empty disk, that lasts until all data is copied, so allow enough time to copy a full disk.
      terminationGracePeriodSeconds: {{ int .Values.timeouts.stop }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: {{ quote .Values.zones.topologyKey }}
          whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" .Values.zones.required }}
          labelSelector:
            matchLabels: {{ include "warren.labels" . }}
      # A second spread constraint would have no effect on machines without a zone label.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{ include "warren.labels" . }}
      containers:
        - name: warren
          {{- include "warren.container" . | nindent 10 }}
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            # Pod warren-0 is node 1, and so on. The name is also in the pod's own /etc/hosts, so a node can
            # listen on it before the cluster's DNS has a record for it.
            - name: WARREN_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # Kubernetes 1.35 and later copy the zone label from the machine. Without it, the node has no zone.
            - name: WARREN_NODE_TAGS_AZ
              valueFrom: {fieldRef: {fieldPath: {{ printf "metadata.labels['%s']" .Values.zones.topologyKey | quote }}}}
            {{- if .Values.selfHealing.enabled }}
            - name: WARREN_CLUSTER_SELF_HEALING_AFTER
              value: {{ mul .Values.selfHealing.after 1000 | quote }}
            - name: WARREN_CLUSTER_SELF_HEALING_CONCURRENCY
              value: {{ int .Values.selfHealing.concurrency | quote }}
            {{- end }}
            - name: RUNTIME_DIRECTORY
              value: /run/warren
            - name: WARREN_CLUSTER_FORMATION_PEER_DISCOVERY_BACKEND
              value: k8s
            - name: WARREN_CLUSTER_FORMATION_K8S_HOSTNAME_SUFFIX
              value: .{{ include "warren.domain" . }}
            # The first three pods form the cluster, and any others join it. Scaling does not change this number.
            - name: WARREN_CLUSTER_FORMATION_TARGET_CLUSTER_SIZE_HINT
              value: "3"
            - name: WARREN_CLUSTER_SECRET
              valueFrom: {secretKeyRef: {name: {{ include "warren.secret" . }}, key: cluster-secret}}
            {{- if not .Values.tls.secretName }}
            # The nodes encrypt their links, except to pods of release 0.5.0 during a rollout.
            - name: WARREN_CLUSTER_ALLOW_UNENCRYPTED
              value: "true"
            {{- end }}
            - name: WARREN_DEFAULT_USER
              valueFrom: {secretKeyRef: {name: {{ include "warren.secret" . }}, key: user}}
            - name: WARREN_DEFAULT_PASS
              valueFrom: {secretKeyRef: {name: {{ include "warren.secret" . }}, key: password}}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with .Values.extraEnvFrom }}
          envFrom: {{ toJson . }}
          {{- end }}
          ports:
            {{- range $name, $port := include "warren.ports" . | fromYaml }}
            - {name: {{ quote $name }}, containerPort: {{ $port }}}
            {{- end }}
            - {name: peers, containerPort: 25672}
            {{- if .Values.serviceMonitor.enabled }}
            - {name: prometheus, containerPort: {{ include "warren.metricsPort" . }}}
            {{- end }}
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
                    warren await-online-quorum-plus-one --before-stop --timeout {{ sub .Values.timeouts.stop 60 }} --down-timeout {{ int .Values.timeouts.down }} "${as[@]}" \
                        2>&1 | tee -a /proc/1/fd/2
                    printenv WARREN_DEFAULT_PASS |
                    warren drain --request-timeout 30 "${as[@]}"
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/warren}
            - {name: memory, mountPath: /run/warren}
            - {name: configuration, mountPath: /etc/warren/conf.d, readOnly: true}
            {{- if .Values.tls.secretName }}
            - {name: tls, mountPath: /etc/warren/tls, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        # It outlives the container but not the pod, so that a node can tell a restart from a restored volume.
        - name: memory
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        - name: configuration
          configMap: {name: {{ include "warren.fullname" . | quote }}}
        {{- with .Values.tls.secretName }}
        - name: tls
          secret: {secretName: {{ quote . }}}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  # The claims outlive their pods, so that a scale-down that skips `warren cluster forget` deletes no data.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: {{ quote .Values.storage.size }}}
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
