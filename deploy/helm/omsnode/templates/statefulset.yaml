{{- $name := include "omsnode.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "omsnode.labels" . | nindent 4 }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # After a restart of all pods the first one cannot become ready alone.
  podManagementPolicy: Parallel
  # A node that has come back gets time to catch up before the next one is replaced.
  minReadySeconds: 10
  selector:
    matchLabels:
      {{- include "omsnode.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "omsnode.labels" . | nindent 8 }}
      annotations:
        checksum/config: {{ include (print .Template.BasePath "/configmap.yaml") . | sha256sum | quote }}
    spec:
      # Kubernetes would set OMSNODE_PORT and others, which look like settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: omsnode
          image: {{ printf "%s:%v" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [bash, /etc/omsnode/start]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: NODES
              value: {{ include "omsnode.nodes" . | quote }}
            - name: TOKEN_FILE
              value: /run/omsnode/token
            - name: OMSNODE_CONFIG
              value: /etc/omsnode/omsnode.toml
            # Below the volume's top, which belongs to root and may not be empty.
            - name: OMSNODE_DATA_DIR
              value: /var/lib/omsnode/data
            - name: OMSNODE_LISTEN
              value: 0.0.0.0:7070
            - name: OMSNODE_REQUIRE_LOGIN
              value: "true"
            # For the probe, and for commands in the pod.
            - name: OMSNODE_API_TOKEN_FILE
              value: /var/lib/omsnode/data/local.token
          ports:
            - name: grpc
              containerPort: 7070
          # No liveness probe: a node without a majority waits, and a restart would not help it.
          readinessProbe:
            exec:
              # Fails after 10 s without a leader; `node list` would succeed.
              command: [omsnode, token, list]
            periodSeconds: 5
            timeoutSeconds: 15
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/omsnode
            - name: config
              mountPath: /etc/omsnode
            - name: token
              mountPath: /run/omsnode
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: config
          configMap:
            name: {{ $name }}
        # Only a running cluster can make a token, so this Secret is created after the installation.
        - name: token
          secret:
            secretName: {{ $name }}-join
            optional: true
        - name: tmp
          emptyDir: {}
      affinity:
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "omsnode.selector" . | nindent 20 }}
        {{- end }}
      {{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" }}
      {{- with index $.Values $key }}
      {{ $key }}:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size | quote }}
