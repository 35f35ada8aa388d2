apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "warren.fullname" . | quote }}
  labels: {{ include "warren.labels" . }}
data:
  # Read as /etc/warren/conf.d/10-settings.conf; any key is allowed. The probes below use http://127.0.0.1:15672. With
  # another management port, or only HTTPS, pass them that address with `--node`.
  10-settings.conf: |
    cluster_name = {{ include "warren.fullname" . }}
    disk_free_limit.absolute = 1GB
    log.console.formatter = json
    {{- if and .Values.serviceMonitor.enabled .Values.tls.secretName }}
    prometheus.ssl.port = {{ include "warren.metricsPort" . }}
    prometheus.ssl.certfile = /etc/warren/tls/tls.crt
    prometheus.ssl.keyfile = /etc/warren/tls/tls.key
    {{- else if .Values.serviceMonitor.enabled }}
    prometheus.tcp.port = {{ include "warren.metricsPort" . }}
    {{- end }}
    {{- if .Values.tls.secretName }}
    listeners.tcp = none
    listeners.ssl.default = 5671
    ssl_options.certfile = /etc/warren/tls/tls.crt
    ssl_options.keyfile = /etc/warren/tls/tls.key
    management.ssl.port = 15671
    management.tcp.ip = 127.0.0.1
    cluster.ssl_options.cacertfile = /etc/warren/tls/ca.crt
    cluster.ssl_options.certfile = /etc/warren/tls/tls.crt
    cluster.ssl_options.keyfile = /etc/warren/tls/tls.key
    {{- else }}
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
    {{- end }}
  {{- with .Values.settings }}
  20-values.conf: {{ quote . }}
  {{- end }}
