{{/* Short enough for the suffixes of pods, services and revisions. */}}
{{- define "omsnode.name" -}}
{{- ternary .Release.Name (printf "%s-omsnode" .Release.Name) (contains "omsnode" .Release.Name) | trunc 50 | trimSuffix "-" -}}
{{- end -}}

{{- define "omsnode.selector" -}}
app.kubernetes.io/name: omsnode
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "omsnode.labels" -}}
{{ include "omsnode.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{/* Names, because a pod comes back with another IP address. */}}
{{- define "omsnode.nodes" -}}
{{- $name := include "omsnode.name" . -}}
{{- $nodes := list -}}
{{- range until (int .Values.replicas) -}}
{{- $nodes = append $nodes (printf "%s-%d.%s-nodes.%s.svc:7070" $name . $name $.Release.Namespace) -}}
{{- end -}}
{{- join " " $nodes -}}
{{- end -}}
