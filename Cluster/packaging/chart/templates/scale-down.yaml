# A rollback runs the hook of the revision that it returns to, so every revision has this Job.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "warren.fullname" . }}-scale-down
  labels: {{ include "warren.labels" . }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  backoffLimit: 0
  template:
    metadata:
      # With the nodes' label, this pod would join their services and their disruption budget.
      labels: {app: {{ include "warren.fullname" . }}-scale-down}
    spec:
      restartPolicy: Never
      {{- include "warren.pod" . | nindent 6 }}
      containers:
        - name: scale-down
          {{- include "warren.container" . | nindent 10 }}
          command:
            - bash
            - -c
            - |
              {{- .Files.Get "scale-down.sh" | trim | nindent 14 }}
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 256Mi}
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: NAME, value: {{ include "warren.fullname" . | quote }}}
            - {name: REPLICAS, value: {{ quote .Values.replicas }}}
            - {name: SCALE_DOWN_TO, value: {{ int .Values.scaleDownTo | quote }}}
            - {name: VALUES_PREFIX, value: {{ include "warren.valuesPrefix" . | quote }}}
            {{- if and (not .Values.fullnameOverride) (ne (include "warren.fullname" .) .Release.Name) }}
            - {name: FORMER_NAME, value: {{ quote .Release.Name }}}
            {{- end }}
            {{- /* The maximum of values.schema.json, which templates cannot read. */}}
            - {name: MAX_REPLICAS, value: "31"}
            - {name: TIMEOUT, value: {{ int .Values.timeouts.scaleDown | quote }}}
            - {name: CLUSTER_DOMAIN, value: {{ quote .Values.clusterDomain }}}
            - {name: DOMAIN, value: {{ include "warren.domain" . | quote }}}
            {{- $scheme := include "warren.scheme" . }}
            - {name: SCHEME, value: {{ $scheme }}}
            - {name: PORT, value: {{ get (include "warren.ports" . | fromYaml) $scheme | quote }}}
            # The secrets are optional, because Argo CD's first sync may create them after this hook.
            - name: ADMIN_USER
              valueFrom: {secretKeyRef: {name: {{ include "warren.secret" . }}, key: user, optional: true}}
            - name: ADMIN_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ include "warren.secret" . }}, key: password, optional: true}}
      {{- with .Values.tls.secretName }}
            - {name: CA_FILE, value: /etc/warren/tls/ca.crt}
          volumeMounts:
            - {name: tls, mountPath: /etc/warren/tls, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: {{ quote . }}, optional: true, items: [{key: ca.crt, path: ca.crt}]}
      {{- end }}
