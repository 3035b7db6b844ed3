# A container reads this when it starts. It is not in the pod template, because a change there would begin a
# rolling update, which restarts other pods and cannot finish without a quorum.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "highwater.name" . }}-held
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
data:
  pods: {{ join " " .Values.heldPods | quote }}
  script: | {{- .Files.Get "files/hold.cjs" | trim | nindent 4 }}
