{{- /* One Service per node ID, because clients must reach a partition's leader. ID 0 is the bootstrap Service. */ -}}
{{- $name := include "highwater.name" . }}
{{- $external := .Values.external }}
{{- if $external.enabled }}
{{- range $id := until (int (add1 .Values.replicas)) }}
{{- $target := ternary $name (printf "%s-%d" $name (sub $id 1)) (eq $id 0) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $target }}-external
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "highwater.labels" $ | nindent 4 }}
  annotations:
    {{- $hostname := dict "external-dns.alpha.kubernetes.io/hostname" (print $target "." $external.domain) }}
    {{- merge $hostname $external.annotations | toYaml | nindent 4 }}
spec:
  type: {{ $external.type }}
  {{- if eq $external.type "LoadBalancer" }}
  # Keeps the client's IP address, for ACLs, the audit log and the limits per address.
  externalTrafficPolicy: Local
  {{- end }}
  {{- with $external.sourceRanges }}
  loadBalancerSourceRanges: {{- toYaml . | nindent 4 }}
  {{- end }}
  selector:
    {{- include "highwater.nodeLabels" $ | nindent 4 }}
    {{- if $id }}
    statefulset.kubernetes.io/pod-name: {{ $target }}
  # A pod may lead partitions before it is ready.
  publishNotReadyAddresses: true
    {{- end }}
  ports:
    - name: external
      port: {{ $external.port }}
      targetPort: external
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $external.firstNodePort $id }}
      {{- end }}
{{- end }}
{{- end }}
