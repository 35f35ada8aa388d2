{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "warren.fullname" . | quote }}
  labels: {{ merge (dict) .Values.serviceMonitor.labels (include "warren.labels" . | fromYaml) | toJson }}
spec:
  selector:
    matchLabels: {{ include "warren.labels" . }}
  endpoints:
    {{- range list "warren" "warren-queues" }}
    - port: prometheus
      scheme: {{ include "warren.scheme" $ }}
      interval: {{ $.Values.serviceMonitor.interval }}
      {{- if eq . "warren" }}
      path: /metrics
      {{- else }}
      path: /metrics/detailed
      params:
        family: [queue_coarse_metrics, stream_metrics, work_queue_metrics]
      {{- end }}
      relabelings:
        # The alert rules and the dashboard select by this job name.
        - {action: replace, targetLabel: job, replacement: {{ . }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
      {{- with $.Values.tls.secretName }}
      tlsConfig:
        ca: {secret: {name: {{ quote . }}, key: ca.crt}}
        # Prometheus connects to the pods' addresses, and all pods have the same certificate.
        serverName: {{ include "warren.fullname" $ }}-0.{{ include "warren.domain" $ | replace "$(NAMESPACE)" $.Release.Namespace }}
      {{- end }}
    {{- end }}
{{- end }}
