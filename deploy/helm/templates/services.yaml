{{- $labels := include "distributed.labels" (list . "node") }}
# Gives each pod the name by which the cluster knows it.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-peers
  labels: {{- $labels | nindent 4 }}
spec:
  clusterIP: None
  # A node becomes ready only after the others have found it.
  publishNotReadyAddresses: true
  selector: {{- $labels | nindent 4 }}
  ports:
    - name: distributed
      port: {{ .Values.port }}
    - name: http
      port: {{ .Values.httpPort }}
    {{- with .Values.etcdPort }}
    - name: etcd
      port: {{ . }}
    {{- end }}
---
# Leads clients to any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- $labels | nindent 4 }}
spec:
  selector: {{- $labels | nindent 4 }}
  ports:
    - name: distributed
      port: {{ .Values.port }}
    {{- with .Values.restPort }}
    - name: rest
      port: {{ . }}
    {{- end }}
    {{- with .Values.etcdPort }}
    - name: etcd
      port: {{ . }}
    {{- end }}
