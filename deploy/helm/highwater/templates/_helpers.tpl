{{- define "highwater.name" -}}
{{- .Values.fullnameOverride | default (ternary .Release.Name (print .Release.Name "-highwater") (contains "highwater" .Release.Name)) -}}
{{- end -}}

{{- define "highwater.releaseLabels" -}}
app.kubernetes.io/name: highwater
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "highwater.labels" -}}
{{ include "highwater.releaseLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version | replace "+" "_" }}
{{- end -}}

{{/* Selects the StatefulSet's pods, but not the job's. */}}
{{- define "highwater.nodeLabels" -}}
{{ include "highwater.releaseLabels" . }}
app.kubernetes.io/component: node
{{- end -}}

{{/* Each pod has a stable name in this domain, whatever its IP address. */}}
{{- define "highwater.podDomain" -}}
{{ include "highwater.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "highwater.bootstrapHost" -}}
{{ include "highwater.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* Does not depend on the replica count, so that scaling restarts no pod. */}}
{{- define "highwater.quorum" -}}
{{- range $ordinal := until (int .Values.controllers) -}}
{{ if $ordinal }},{{ end }}{{ add1 $ordinal }}@{{ include "highwater.name" $ }}-{{ $ordinal }}.{{ include "highwater.podDomain" $ }}:9093
{{- end -}}
{{- end -}}

{{- define "highwater.tlsSecret" -}}
{{ .Values.tls.secretName | default (print (include "highwater.name" .) "-tls") | quote }}
{{- end -}}

{{- define "highwater.adminSecret" -}}
{{ .Values.auth.secretName | default (print (include "highwater.name" .) "-admin") | quote }}
{{- end -}}

{{/* The node settings as YAML, except those that the start script or a reference supplies. */}}
{{- define "highwater.settings" -}}
data: /var/lib/highwater/data
quorum: {{ include "highwater.quorum" . }}
{{- $any := ternary "[::]" "0.0.0.0" .Values.ipv6 }}
listen: "{{ $any }}:9092"
peer-listen: "{{ $any }}:9093"
http-listen: "{{ $any }}:9094"
advertised-listen: $(POD_NAME).{{ include "highwater.podDomain" . }}:9092
advertised-peer-listen: $(POD_NAME).{{ include "highwater.podDomain" . }}:9093
{{- if .Values.tls.enabled }}
tls-cert: /run/secrets/highwater/tls/tls.crt
tls-key: /run/secrets/highwater/tls/tls.key
tls-ca: /run/secrets/highwater/tls/ca.crt
tls-client-auth: none
tls-peer-names: "*.{{ include "highwater.podDomain" . }}"
{{- if .Values.tls.clientCaSecretName }}
tls-client-ca: /run/secrets/highwater/client-ca/ca.crt
{{- end }}
{{- end }}
{{- if .Values.auth.enabled }}
super-user: {{ .Values.auth.superUser | quote }}
{{- else }}
insecure-listen: true
{{- end }}
{{- if .Values.auth.tokensSecretName }}
tokens-file: /run/secrets/highwater/tokens/tokens
{{- end }}
{{- if .Values.external.enabled }}
listeners: external@{{ $any }}:9095
listener-security: external={{ .Values.external.security }}
{{- end }}
{{- with .Values.remoteStorage.url }}
remote-storage: {{ quote . }}
{{- end }}
{{- end -}}

{{/* Signs the command line in as the super-user. */}}
{{- define "highwater.clientEnv" -}}
- name: HIGHWATER_BROKERS
  {{- /* The bootstrap Service has only ready pods, and repairs must work when there are none. */}}
  value: {{ include "highwater.bootstrapHost" . }}:9092
    {{- range until (int .Values.controllers) }},{{ include "highwater.name" $ }}-{{ . }}.{{ include "highwater.podDomain" $ }}:9092{{ end }}
{{- if .Values.tls.enabled }}
- name: HIGHWATER_CLIENT_TLS_CA
  value: /run/secrets/highwater/tls/ca.crt
{{- end }}
{{- if .Values.auth.enabled }}
- name: HIGHWATER_USER
  value: {{ .Values.auth.superUser | quote }}
- name: HIGHWATER_PASSWORD
  valueFrom:
    secretKeyRef: { name: {{ include "highwater.adminSecret" . }}, key: password }
{{- end }}
{{- end -}}

{{/* The fields that every pod has. */}}
{{- define "highwater.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- range $field, $value := pick .Values.scheduling "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ toYaml (dict $field $value) }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The fields that every container has. */}}
{{- define "highwater.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities:
    drop: [ALL]
{{- end -}}

{{/* Converts a quantity such as 1.5Gi to bytes. */}}
{{- define "highwater.bytes" -}}
{{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- $unit := regexFind "[A-Za-z]*$" (toString .) -}}
{{- mulf (trimSuffix $unit (toString .)) (get $units $unit) | int64 -}}
{{- end -}}
