{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "highwater.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "highwater.nodeLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 9093 }]
      from:
        - podSelector:
            matchLabels: {{- include "highwater.nodeLabels" . | nindent 14 }}
    - ports: [{ port: 9092 }, { port: 9094 }]
      {{- with .Values.networkPolicy.clients }}
      from:
        # The web console and the users job are clients too.
        - podSelector:
            matchLabels: {{- include "highwater.releaseLabels" $ | nindent 14 }}
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- if .Values.external.enabled }}
    - ports: [{ port: 9095 }]
    {{- end }}
{{- end }}
