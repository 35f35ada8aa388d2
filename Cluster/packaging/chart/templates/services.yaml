{{- if not (regexMatch "^[a-z][a-z0-9-]{0,51}$" (include "warren.fullname" .)) }}
{{- fail "the release name must begin with a letter, and have at most 52 letters, digits and hyphens, including a dependency's suffix; or set fullnameOverride" }}
{{- end }}
{{- $numbers := include "warren.ports" . | fromYaml | values }}
{{- if ne (len $numbers) (len (uniq $numbers)) }}
{{- fail "two ports have the same number; set one of them to null" }}
{{- end }}
# The nodes discover each other through the DNS names of this service, even before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "warren.fullname" . }}-nodes
  labels: {{ include "warren.labels" . }}
  {{- /* Tells the clusters of one release apart (see warren.chooseName). */}}
  {{- $tag := eq (include "warren.tag" .) "latest" | ternary ", warren/tag: latest" "" }}
  annotations: {warren/values: {{ print "." (include "warren.valuesPrefix" .) | quote }}{{ $tag }}}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "warren.labels" . }}
  ports:
    - {name: peers, port: 25672}
    {{- if .Values.serviceMonitor.enabled }}
    - {name: prometheus, port: {{ include "warren.metricsPort" . }}}
    {{- end }}
---
# The service for clients. It routes only to nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "warren.fullname" . | quote }}
  labels: {{ include "warren.labels" . }}
spec:
  selector: {{ include "warren.labels" . }}
  ports:
    {{- range $name, $port := include "warren.ports" . | fromYaml }}
    - {name: {{ quote $name }}, port: {{ $port }}}
    {{- end }}
