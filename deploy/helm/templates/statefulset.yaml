{{- if lt (int .Values.replicas) 3 }}
{{- fail "replicas must be at least 3, because nodes 1 to 3 found the cluster; to stop all nodes, set maintenance=1" }}
{{- end }}
{{- $labels := include "distributed.labels" (list . "node") }}
{{- $spec := include "distributed.node" . }}
{{- $checksum := list $spec .Values.podAnnotations | toJson | sha256sum }}
{{- if not (int .Values.maintenance) }}
{{- include "distributed.checkMajority" (list . $checksum) }}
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
  # The API server refuses OnDelete beside its own default for `rollingUpdate`. A patch removes that by `null`, and a
  # server-side apply only if it has set it.
  updateStrategy:
    {{- if .Values.manualUpdate }}
    type: OnDelete
    rollingUpdate: null
    {{- else }}
    type: RollingUpdate
    rollingUpdate:
      partition: 0
    {{- end }}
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
      annotations:
        # Tells the next upgrade whether it restarts this pod.
        checksum/pod: {{ quote $checksum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec: {{- $spec | nindent 6 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec: {{- include "distributed.claim" .Values.storage | nindent 8 }}
