{{- if .Values.backup.enabled }}
{{- if lt (int .Values.backup.keep) 1 }}
{{- fail "backup.keep must be at least 1; for no backups, set backup.enabled=false" }}
{{- end }}
{{- $labels := include "distributed.labels" (list . "backup") }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ .Release.Name }}-backups
  labels: {{- $labels | nindent 4 }}
  annotations:
    # The backups outlive `helm uninstall`.
    helm.sh/resource-policy: keep
spec: {{- include "distributed.claim" .Values.backup.storage | nindent 2 }}
---
{{- $pod := include "distributed.pod" . }}
{{- $container := include "distributed.container" . }}
# Where storage binds on first use, the claim would be Pending until the first backup, and `helm --wait` would fail.
# This is no hook, because hooks run after that wait. A Job cannot change, so its name depends on its settings.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-bind-{{ print $pod $container | sha256sum | trunc 8 }}
  labels: {{- include "distributed.labels" (list . "bind") | nindent 4 }}
spec:
  template:
    metadata:
      labels: {{- include "distributed.labels" (list . "bind") | nindent 8 }}
    spec:
      {{- $pod | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: bind
          {{- $container | nindent 10 }}
          command: ['true']
          volumeMounts:
            - name: backups
              mountPath: /var/backups/distributed
      volumes:
        - name: backups
          persistentVolumeClaim:
            claimName: {{ .Release.Name }}-backups
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ .Release.Name }}-backup
  labels: {{- $labels | nindent 4 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  suspend: {{ ne (int .Values.maintenance) 0 }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # A job that cannot start, for want of its Secret, must not block the later ones.
      activeDeadlineSeconds: 3600
      template:
        metadata:
          labels: {{- $labels | nindent 12 }}
        spec:
          {{- include "distributed.pod" . | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "distributed.container" . | nindent 14 }}
              workingDir: /var/backups/distributed
              # An old file is deleted only after a new one is verified.
              command:
                - sh
                - -ec
                - |
                  file=$(date -u +%Y%m%dT%H%M%SZ).backup
                  distributed backup save unverified
                  distributed backup verify unverified
                  mv unverified "$file"
                  ln -sf "$file" latest.backup
                  echo "kept as $file"
                  ls -r [0-9]*Z.backup | tail -n +{{ add1 .Values.backup.keep }} | xargs -r rm -v
              env: {{- include "distributed.backupLogin" . | nindent 16 }}
              volumeMounts:
                - name: backups
                  mountPath: /var/backups/distributed
                - name: tls
                  mountPath: /etc/distributed
                  readOnly: true
          volumes:
            - name: backups
              persistentVolumeClaim:
                claimName: {{ .Release.Name }}-backups
            {{- include "distributed.authorityVolume" . | nindent 12 }}
{{- end }}
