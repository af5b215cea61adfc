apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "omsnode.name" . }}
  labels:
    {{- include "omsnode.labels" . | nindent 4 }}
data:
  omsnode.toml: {{ .Values.config | quote }}
  start: |
    {{- .Files.Get "files/start" | nindent 4 }}
