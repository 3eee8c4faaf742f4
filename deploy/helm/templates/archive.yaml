{{- /* `helm upgrade --reuse-values` from an earlier chart has no `archive`. */}}
{{- $archive := .Values.archive | default dict }}
{{- if $archive.location }}
{{- if not (hasPrefix "s3://" $archive.location) }}
{{- fail "archive.location must be like s3://BUCKET/PREFIX" }}
{{- end }}
{{- $labels := include "distributed.labels" (list . "archive") }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-archive
  labels: {{- $labels | nindent 4 }}
spec:
  # Two writers need no lock, so an update may start the new pod first.
  replicas: {{ if int .Values.maintenance }}0{{ else }}1{{ end }}
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
    spec:
      {{- include "distributed.pod" . | nindent 6 }}
      {{- with $archive.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      containers:
        - name: archive
          {{- include "distributed.container" . | nindent 10 }}
          args:
            - backup
            - follow
            - {{ quote $archive.location }}
            {{- with $archive.keep }}
            - {{ printf "--keep=%v" . | quote }}
            {{- end }}
            {{- range include "distributed.list" $archive.recipients | fromJsonArray }}
            - {{ printf "--recipient=%s" . | quote }}
            {{- end }}
          {{- with $archive.secret }}
          envFrom:
            - secretRef:
                name: {{ quote . }}
          {{- end }}
          env: {{- include "distributed.backupLogin" . | nindent 12 }}
          volumeMounts:
            - name: tls
              mountPath: /etc/distributed
              readOnly: true
      volumes: {{- include "distributed.authorityVolume" . | nindent 8 }}
{{- end }}
