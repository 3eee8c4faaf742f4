{{/* Takes the root and a component. Selectors cannot change, so these labels hold no version. */}}
{{- define "distributed.labels" -}}
app.kubernetes.io/name: distributed
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{- define "distributed.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* Takes the root and an id. */}}
{{- define "distributed.address" -}}
{{- $root := first . -}}
{{ $root.Release.Name }}-{{ last . }}.{{ $root.Release.Name }}-peers.{{ include "distributed.domain" $root }}:{{ $root.Values.port }}
{{- end }}

{{- define "distributed.tlsSecret" -}}
{{ .Values.tls.secret | default (printf "%s-tls" .Release.Name) }}
{{- end }}

{{/* Takes a list, or the single value that `--set name=VALUE` makes. Returns a list as JSON, for `fromJsonArray`. */}}
{{- define "distributed.list" -}}
{{ kindIs "slice" . | ternary . (compact (list .)) | toJson }}
{{- end }}

{{/* Takes a `storage` of the values. */}}
{{- define "distributed.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .className }}
storageClassName: {{ . | quote }}
{{- end }}
resources:
  requests:
    storage: {{ .size }}
{{- end }}

{{/* What all pods have in common. With "distributed.container" it meets the Pod Security Standard "restricted". */}}
{{- define "distributed.pod" -}}
automountServiceAccountToken: false
# Variables for a Service whose name begins with "distributed" would look like settings.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  # Otherwise each start would open the data folder to the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- with include "distributed.list" .Values.imagePullSecrets | fromJsonArray }}
imagePullSecrets:
  {{- range . }}
  - {{ kindIs "map" . | ternary . (dict "name" (toString .)) | toJson }}
  {{- end }}
{{- end }}
{{- range $name := list "nodeSelector" "tolerations" }}
{{- with get $.Values $name }}
{{ $name }}: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}

{{/* Each container gets the memory of a node, because a restore loads all data, and so may a backup. */}}
{{- define "distributed.container" -}}
image: {{ required "there is no public image: build deploy/Dockerfile, and pass --set image=NAME:TAG" .Values.image | quote }}
resources: {{- toYaml .Values.resources | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/* The variables with which a backup reaches the cluster. They need "distributed.authorityVolume". */}}
{{- define "distributed.backupLogin" -}}
- name: DISTRIBUTED_AT
  value: {{ .Release.Name }}.{{ include "distributed.domain" . }}:{{ .Values.port }}
- name: DISTRIBUTED_TLS_CA
  value: /etc/distributed/{{ .Values.tls.ca }}
- name: DISTRIBUTED_TOKEN
  valueFrom:
    secretKeyRef:
      name: {{ .Values.backup.secret | default (printf "%s-backup" .Release.Name) }}
      key: token
{{- end }}

{{/* The authority alone, and no key of a node. */}}
{{- define "distributed.authorityVolume" -}}
- name: tls
  secret:
    secretName: {{ include "distributed.tlsSecret" . }}
    items:
      - key: {{ .Values.tls.ca }}
        path: {{ .Values.tls.ca }}
{{- end }}
