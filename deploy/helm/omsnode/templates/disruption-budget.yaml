apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "omsnode.name" . }}
  labels:
    {{- include "omsnode.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "omsnode.selector" . | nindent 6 }}
