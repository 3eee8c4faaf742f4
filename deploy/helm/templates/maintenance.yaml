{{- with $id := int .Values.maintenance }}
# Holds the volume of one node while all nodes are stopped, for `kubectl exec … distributed backup restore` or `recover`.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $.Release.Name }}-maintenance-{{ $id }}
  labels: {{- include "distributed.labels" (list $ "maintenance") | nindent 4 }}
spec:
  {{- include "distributed.pod" $ | nindent 2 }}
  {{- $archive := $.Values.archive | default dict }}
  {{- with $archive.serviceAccountName }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  # As process 1, `sleep` ignores SIGTERM.
  terminationGracePeriodSeconds: 1
  containers:
    - name: maintenance
      {{- include "distributed.container" $ | nindent 6 }}
      command: [sleep, infinity]
      workingDir: /var/lib/distributed
      {{- with $archive.secret }}
      envFrom:
        - secretRef:
            name: {{ quote . }}
      {{- end }}
      env:
        - name: DISTRIBUTED_ID
          value: {{ quote $id }}
        - name: DISTRIBUTED_DATA_DIR
          value: /var/lib/distributed/data
      volumeMounts:
        - name: data
          mountPath: /var/lib/distributed
        {{- if $.Values.backup.enabled }}
        - name: backups
          mountPath: /var/backups/distributed
          readOnly: true
        {{- end }}
  volumes:
    - name: data
      persistentVolumeClaim:
        claimName: data-{{ $.Release.Name }}-{{ $id }}
    {{- if $.Values.backup.enabled }}
    - name: backups
      persistentVolumeClaim:
        claimName: {{ $.Release.Name }}-backups
    {{- end }}
{{- end }}
