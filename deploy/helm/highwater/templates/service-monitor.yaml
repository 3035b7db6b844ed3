{{- if .Values.serviceMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "highwater.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels: {{- include "highwater.nodeLabels" . | nindent 6 }}
  endpoints:
    - port: http
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval }}
      {{- if .Values.tls.enabled }}
      scheme: https
      tlsConfig:
        # Prometheus connects to IP addresses, which the certificate does not cover.
        serverName: {{ include "highwater.bootstrapHost" . }}
        ca:
          secret: { name: {{ include "highwater.tlsSecret" . }}, key: ca.crt }
      {{- end }}
      {{- with .Values.serviceMonitor.secretName }}
      basicAuth:
        username: { name: {{ quote . }}, key: username }
        password: { name: {{ quote . }}, key: password }
      {{- end }}
{{- end }}
