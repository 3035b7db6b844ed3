{{- /* Rejects combinations of values that cannot work. values.schema.json checks each value alone. */ -}}
{{- $name := include "highwater.name" . }}
{{- with .Values }}

{{- /* Kubernetes appends 11 characters to a StatefulSet's name for a label, and the chart up to 13. */}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,48}[a-z0-9])?$" $name) }}
  {{- fail (printf "the name %q must start with a letter and have at most 50 letters, digits and dashes; set fullnameOverride" $name) }}
{{- end }}
{{- if gt (int .controllers) (int .replicas) }}
  {{- fail (printf "controllers (%v) cannot exceed replicas (%v)" .controllers .replicas) }}
{{- end }}
{{- range .heldPods }}
  {{- if ge (int .) (int $.Values.replicas) }}
    {{- fail (printf "heldPods lists %v, but the pods are numbered 0 to %d" . (sub $.Values.replicas 1)) }}
  {{- end }}
{{- end }}

{{- if not (or .tls.enabled .networkPolicy.enabled) }}
  {{- fail "without TLS, anyone who reaches the peer port controls the cluster; set tls.enabled or networkPolicy.enabled" }}
{{- end }}
{{- if and .auth.enabled (not .tls.enabled) }}
  {{- fail "auth.enabled requires tls.enabled; for a test cluster, set both to false" }}
{{- end }}
{{- if and (or .tls.clientCaSecretName (eq (dig "console-client-auth" "" .settings) "required")) (not .tls.enabled) }}
  {{- fail "tls.clientCaSecretName and settings.console-client-auth require tls.enabled" }}
{{- end }}
{{- $oidc := compact (values (pick .settings "oidc-issuer" "oidc-audience" "oidc-jwks-url")) }}
{{- if and $oidc (lt (len $oidc) 3) }}
  {{- fail "settings: oidc-issuer, oidc-audience and oidc-jwks-url must be set together" }}
{{- end }}
{{- range $value, $isSet := dict "auth.usersSecretName" .auth.usersSecretName "auth.tokensSecretName" .auth.tokensSecretName "external.enabled" .external.enabled "settings.oidc-issuer" $oidc }}
  {{- if and $isSet (not $.Values.auth.enabled) }}
    {{- fail (printf "%s requires auth.enabled" $value) }}
  {{- end }}
{{- end }}
{{- if and .serviceMonitor.enabled .auth.enabled (not .serviceMonitor.secretName) }}
  {{- fail "Prometheus must sign in to read the metrics; set serviceMonitor.secretName" }}
{{- end }}

{{- if and .external.enabled (not .external.domain) }}
  {{- fail "external.enabled requires external.domain, in which each pod has a DNS name" }}
{{- end }}
{{- if and .external.enabled (eq .external.type "NodePort") }}
  {{- $lastPort := add .external.firstNodePort .replicas }}
  {{- if gt $lastPort 32767 }}
    {{- fail (printf "the last node port would be %d, but the limit is 32767; lower external.firstNodePort" $lastPort) }}
  {{- end }}
  {{- if .external.sourceRanges }}
    {{- fail "external.sourceRanges cannot restrict a NodePort; use a LoadBalancer or a firewall" }}
  {{- end }}
{{- end }}
{{- if and .remoteStorage.secretName (not .remoteStorage.url) }}
  {{- fail "remoteStorage.secretName requires remoteStorage.url" }}
{{- end }}

{{- $MiB := 1048576 }}
{{- $memory := add (dig "memory-bytes" (mul 256 $MiB) .settings) (mul 300 $MiB) }}
{{- with dig "limits" "memory" "" .resources }}
  {{- $limit := include "highwater.bytes" . | int64 }}
  {{- if lt $limit $memory }}
    {{- fail (printf "resources.limits.memory (%v) must be at least %dMi, which is memory-bytes plus 300Mi" . (div $memory $MiB)) }}
  {{- end }}
  {{- if lt $limit (dig "requests" "memory" 0 $.Values.resources | include "highwater.bytes" | int64) }}
    {{- fail (printf "resources.requests.memory cannot exceed the limit (%v)" .) }}
  {{- end }}
{{- end }}
{{- $disk := add (dig "disk-reserve-bytes" (mul 64 $MiB) .settings) (mul 320 $MiB) }}
{{- if le (include "highwater.bytes" .storage.size | int64) $disk }}
  {{- fail (printf "storage.size (%v) must exceed %dMi, which is disk-reserve-bytes plus 320Mi" .storage.size (div $disk $MiB)) }}
{{- end }}
{{- $shutdownMs := dig "shutdown-ms" 15000 .settings | int64 }}
{{- if le (mul .terminationGracePeriodSeconds 600) $shutdownMs }}
  {{- fail (printf "terminationGracePeriodSeconds (%v) must outlast shutdown-ms (%d), and two thirds more for the last uploads" .terminationGracePeriodSeconds $shutdownMs) }}
{{- end }}

{{- range .extraEnv }}
  {{- if hasPrefix "HIGHWATER_" .name }}
    {{- fail (printf "extraEnv cannot set %s; use settings" .name) }}
  {{- end }}
{{- end }}
{{- range keys (include "highwater.nodeLabels" $ | fromYaml) }}
  {{- if hasKey $.Values.podLabels . }}
    {{- fail (printf "podLabels cannot set %s, which selects the pods" .) }}
  {{- end }}
{{- end }}
{{- end }}
