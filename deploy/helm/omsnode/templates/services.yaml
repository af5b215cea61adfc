# For clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "omsnode.name" . }}
  labels:
    {{- include "omsnode.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "omsnode.selector" . | nindent 4 }}
  ports:
    - name: grpc
      port: 7070
      targetPort: grpc
---
# Gives each pod its name.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "omsnode.name" . }}-nodes
  labels:
    {{- include "omsnode.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # No node is ready until a majority have found each other.
  publishNotReadyAddresses: true
  selector:
    {{- include "omsnode.selector" . | nindent 4 }}
  ports:
    - name: grpc
      port: 7070
      targetPort: grpc
