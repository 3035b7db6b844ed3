apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "highwater.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
