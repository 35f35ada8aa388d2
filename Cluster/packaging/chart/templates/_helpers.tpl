{{/* The name of the objects. It is computed once, because that takes a request to the API server. */}}
{{- define "warren.fullname" -}}
{{- if not (hasKey . "warrenName") }}{{ $_ := set . "warrenName" (include "warren.chooseName" .) }}{{ end }}
{{- .warrenName }}
{{- end }}

{{/* What precedes this chart's values in --set: nothing, or for a dependency a path such as "warren.". */}}
{{- define "warren.valuesPrefix" -}}
{{ range .Template.BasePath | dir | splitList "/charts/" | rest }}{{ . }}.{{ end }}
{{- end }}

{{/*
An installed cluster keeps its name, because under another one Helm would replace it with an empty cluster. It is found
by its headless Service, because a change of TLS deletes the StatefulSet. Chart 0.1.0 did not annotate that Service.
*/}}
{{- define "warren.chooseName" -}}
{{- $prefix := include "warren.valuesPrefix" . }}
{{- $suffix := $prefix | lower | replace "_" "-" | splitList "." | compact }}
{{- $name := .Values.fullnameOverride | default (prepend $suffix .Release.Name | join "-") }}
{{- range (lookup "v1" "Service" .Release.Namespace "").items }}
  {{- $notes := .metadata.annotations | default dict }}
  {{- $isOurs := eq (get $notes "warren/values") (print "." $prefix) }}
  {{- if and (not (hasKey $notes "warren/values")) (eq .metadata.name (print $.Release.Name "-nodes")) }}
    {{- range .spec.ports }}{{ if eq (print .name ":" .port) "peers:25672" }}{{ $isOurs = true }}{{ end }}{{ end }}
  {{- end }}
  {{- if and $isOurs (eq (get $notes "meta.helm.sh/release-name") $.Release.Name) }}
    {{- $name = trimSuffix "-nodes" .metadata.name }}
    {{- if ne $name ($.Values.fullnameOverride | default $name) }}
      {{- fail (printf "a new name would replace the cluster with an empty one. Use --set %sfullnameOverride=%s"
          $prefix $name) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- $name }}
{{- end }}

{{/*
Refuses an upgrade that deletes pods by accident, even with --no-hooks or while the nodes are down. Rollbacks and
`helm template` look nothing up, so scale-down.sh checks scaleDownTo too.
*/}}
{{- define "warren.checkScaleDown" -}}
{{- $prefix := include "warren.valuesPrefix" . }}
{{- $wanted := int .Values.replicas }}
{{- $allowed := int .Values.scaleDownTo }}
{{- if and $allowed (ne $allowed $wanted) }}
  {{- fail (printf "scaleDownTo is %d, but replicas is %d. To remove nodes, make them equal. Otherwise use --set %s"
      $allowed $wanted (print $prefix "scaleDownTo=0")) }}
{{- end }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "warren.fullname" .) }}
{{- $running := dig "spec" "replicas" 0 $live | int }}
{{- if gt $running $wanted }}
  {{- $change := printf "this would shrink the cluster from %d nodes to %d" $running $wanted }}
  {{- $keep := printf "--set %sreplicas=%d" $prefix $running }}
  {{- if not $allowed }}
    {{- fail (printf "%s. To keep the nodes, use %s. To remove them for good, use --set %sscaleDownTo=%d"
        $change $keep $prefix $wanted) }}
  {{- end }}
  {{- /* The cluster has grown without Helm since the scale-down that this value allowed. */}}
  {{- if eq $allowed (dig "metadata" "annotations" "warren/scaled-down-to" 0 $live | int) }}
    {{- fail (printf "%s, and scaleDownTo is left from an earlier upgrade. First upgrade with %s,%sscaleDownTo=0"
        $change $keep $prefix) }}
  {{- end }}
  {{- /* Kubernetes would refuse the StatefulSet only after the Job has removed the nodes. */}}
  {{- $claim := (first $live.spec.volumeClaimTemplates).spec }}
  {{- $storage := dict "size" $claim.resources.requests.storage "className" (get $claim "storageClassName") }}
  {{- /* Kubernetes returns a size in its canonical form, such as 1536Mi for 1.5Gi. */}}
  {{- if eq (toString .Values.storage.size) (dig "metadata" "annotations" "warren/storage-size" "" $live) }}
    {{- $_ := unset $storage "size" }}
  {{- end }}
  {{- range $key, $value := $storage }}
    {{- if ne $value (get $.Values.storage $key) }}
      {{- fail (printf "the storage cannot be changed. Use --set %sstorage.%s=%s" $prefix $key $value) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* A StatefulSet's selector is immutable, so these labels must never change. */}}
{{- define "warren.labels" -}}
{app: {{ include "warren.fullname" . | quote }}}
{{- end }}

{{- define "warren.secret" -}}
{{ .Values.secretName | default (include "warren.fullname" .) | quote }}
{{- end }}

{{/* Kubernetes fills in the namespace, so that the plain manifest works in any. */}}
{{- define "warren.domain" -}}
{{ include "warren.fullname" . }}-nodes.$(NAMESPACE).svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* Also the name of the management port. */}}
{{- define "warren.scheme" -}}
{{ if .Values.tls.secretName }}https{{ else }}http{{ end }}
{{- end }}

{{- define "warren.metricsPort" -}}
{{ if .Values.tls.secretName }}15691{{ else }}15692{{ end }}
{{- end }}

{{/* The clients' ports by name. */}}
{{- define "warren.ports" -}}
{{- $plain := empty .Values.tls.secretName }}
{{- $fixed := ternary (dict "amqp" 5672 "http" 15672) (dict "amqps" 5671 "https" 15671) $plain }}
{{- $others := ternary .Values.ports .Values.tls.ports $plain }}
{{- range keys $fixed }}
{{- if hasKey $others . }}{{ fail (printf "the port %s cannot be changed" .) }}{{ end }}
{{- end }}
{{- merge $fixed $others | toYaml }}
{{- end }}

{{/* What the pods of the nodes and of the Job have in common. */}}
{{- define "warren.pod" -}}
# Service variables such as WARREN_PORT would mix with the variables that configure Warren.
enableServiceLinks: false
automountServiceAccountToken: false
securityContext:
  runAsNonRoot: true
  {{- /* An upgrade with --reuse-values lacks the value. */}}
  {{- with hasKey .Values "userID" | ternary .Values.userID 999 | int64 }}
  runAsUser: {{ . }}
  runAsGroup: {{ . }}
  fsGroup: {{ . }}
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{/*
Chart 0.1.0 had the default `latest`, and its users may push no other tag. The headless Service remembers that tag,
because a change of TLS deletes the StatefulSet.
*/}}
{{- define "warren.tag" -}}
{{- $tag := .Values.image.tag }}
{{- if kindIs "invalid" $tag }}
  {{- $name := include "warren.fullname" . }}
  {{- $service := lookup "v1" "Service" .Release.Namespace (print $name "-nodes") }}
  {{- $tag = dig "metadata" "annotations" "warren/tag" "" $service }}
  {{- range dig "spec" "template" "spec" "containers" list (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
    {{- if hasSuffix (print $.Values.image.repository ":latest") .image }}{{ $tag = "latest" }}{{ end }}
  {{- end }}
{{- end }}
{{- $tag | default .Chart.AppVersion }}
{{- end }}

{{- define "warren.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (include "warren.tag" .) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}
