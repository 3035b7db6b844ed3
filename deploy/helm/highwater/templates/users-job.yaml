{{- /* Pods are held when the cluster has no quorum, and Helm would wait for the job in vain. */ -}}
{{- if and .Values.auth.usersSecretName (not .Values.heldPods) -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "highwater.name" . }}-users
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # Without "helm install --wait", the first attempts run before the cluster has formed.
  backoffLimit: 10
  template:
    metadata:
      labels: {{- include "highwater.releaseLabels" . | nindent 8 }}
    spec:
      {{- include "highwater.pod" . | nindent 6 }}
      restartPolicy: OnFailure
      containers:
        - name: users
          {{- include "highwater.container" . | nindent 10 }}
          command: [sh, -euc]
          args:
            - | {{- .Files.Get "files/set-users.sh" | trim | nindent 14 }}
          env: {{- include "highwater.clientEnv" . | nindent 12 }}
          resources:
            requests: { cpu: 100m, memory: 256Mi }
            limits: { memory: 256Mi }
          volumeMounts:
            - { name: tls, mountPath: /run/secrets/highwater/tls, readOnly: true }
            - { name: users, mountPath: /run/secrets/highwater/users, readOnly: true }
      volumes:
        - name: tls
          secret:
            secretName: {{ include "highwater.tlsSecret" . }}
            items: [{ key: ca.crt, path: ca.crt }]
        - name: users
          secret: { secretName: {{ .Values.auth.usersSecretName | quote }} }
{{- end }}
