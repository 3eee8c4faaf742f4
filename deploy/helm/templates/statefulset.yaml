{{- if lt (int .Values.replicas) 3 }}
{{- fail "replicas must be at least 3, because nodes 1 to 3 found the cluster; to stop all nodes, set maintenance=1" }}
{{- end }}
{{- $labels := include "distributed.labels" (list . "node") }}
{{- $peers := list }}
{{- range $id := list 1 2 3 }}
{{- $peers = append $peers (printf "%d=%s" $id (include "distributed.address" (list $ $id))) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- $labels | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}-peers
  replicas: {{ if int .Values.maintenance }}0{{ else }}{{ .Values.replicas }}{{ end }}
  # A pod's number is its node's id.
  ordinals:
    start: 1
  # No node is ready before a majority runs, so they have to start together. Updates still go one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  # Scaling down deletes several pods at once. If they were still members, their volumes may hold the only majority.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "distributed.pod" . | nindent 6 }}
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
                  matchLabels: {{- $labels | nindent 20 }}
        {{- end }}
      containers:
        - name: node
          {{- include "distributed.container" . | nindent 10 }}
          # Flags, because `kubectl exec … distributed` would take variables for TLS and peers as its own settings.
          args:
            - --host=0.0.0.0
            - --port={{ .Values.port }}
            - --http-port={{ .Values.httpPort }}
            - --advertise={{ include "distributed.address" (list . "$(DISTRIBUTED_ID)") }}
            # Later nodes join these three. So scaling changes no pod's flags, and restarts none.
            - --peers={{ join "," $peers }}
            - --tls-ca=/etc/distributed/{{ .Values.tls.ca }}
            - --tls-cert=/etc/distributed/{{ .Values.tls.cert }}
            - --tls-key=/etc/distributed/{{ .Values.tls.key }}
            - --stay-removed
            - --log-format=json
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: DISTRIBUTED_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: DISTRIBUTED_DATA_DIR
              value: /var/lib/distributed/data
          ports:
            - name: distributed
              containerPort: {{ .Values.port }}
            - name: http
              containerPort: {{ .Values.httpPort }}
          # /livez answers during a long start and without a majority, so no start-up probe is needed.
          livenessProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          volumeMounts:
            - name: data
              mountPath: /var/lib/distributed
            - name: tls
              mountPath: /etc/distributed
              readOnly: true
      volumes:
        - name: tls
          secret:
            secretName: {{ include "distributed.tlsSecret" . }}
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec: {{- include "distributed.claim" .Values.storage | nindent 8 }}
