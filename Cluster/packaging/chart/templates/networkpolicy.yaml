# Only Warren nodes may connect to the peer port. Network plugins without NetworkPolicy support ignore this.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "warren.fullname" . | quote }}
  labels: {{ include "warren.labels" . }}
spec:
  podSelector:
    matchLabels: {{ include "warren.labels" . }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        {{- range $name, $port := include "warren.ports" . | fromYaml }}
        - {port: {{ $port }}}
        {{- end }}
    - from:
        - podSelector:
            matchLabels: {{ include "warren.labels" . }}
      ports:
        - {port: 25672}
        # Only for cluster_formation.peer_discovery_backend = dns.
        - {port: 25672, protocol: UDP}
    {{- if .Values.serviceMonitor.enabled }}
    # These metrics name every queue, and need no login.
    - from:
        {{- with .Values.serviceMonitor.from }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - namespaceSelector: {}
          podSelector:
            matchExpressions: [{key: app.kubernetes.io/name, operator: In, values: [prometheus, prometheus-agent]}]
        {{- end }}
      ports:
        - {port: {{ include "warren.metricsPort" . }}}
    {{- end }}
