{{- $name := include "highwater.name" . }}
{{- $scheme := ternary "HTTPS" "HTTP" .Values.tls.enabled }}
{{- $selector := dict "matchLabels" (include "highwater.nodeLabels" . | fromYaml) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  # No pod is ready until the controllers have met, so they must start together. Updates still go one by one.
  podManagementPolicy: Parallel
  selector: {{- toYaml $selector | nindent 4 }}
  template:
    metadata:
      labels: {{- merge dict $selector.matchLabels .Values.podLabels | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "highwater.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.scheduling.separateNodes "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {{- toYaml $selector | nindent 16 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: {{- toYaml $selector | nindent 18 }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" (eq .Values.scheduling.spreadOverZones "required") }}
          labelSelector: {{- toYaml $selector | nindent 12 }}
      containers:
        - name: highwater
          {{- include "highwater.container" . | nindent 10 }}
          command: [sh, -euc]
          args:
            - |
              case " $HELD_PODS " in *" ${POD_NAME##*-} "*) exec node --input-type=commonjs -e "$HOLD_SCRIPT";; esac
              id=$((${POD_NAME##*-} + 1))
              roles=broker
              if [ "$id" -le {{ .Values.controllers }} ]; then roles=broker,controller; fi
              {{- with .Values.external }}
              {{- if .enabled }}
              port={{ if eq .type "NodePort" }}$(({{ .firstNodePort }} + id)){{ else }}{{ .port }}{{ end }}
              export HIGHWATER_ADVERTISED_LISTENERS="external@$POD_NAME.{{ .domain }}:$port"
              {{- end }}
              {{- end }}
              exec highwater server --node-id "$id" --roles "$roles"
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - name: HELD_PODS
              valueFrom:
                configMapKeyRef: { name: {{ $name }}-held, key: pods }
            - name: HOLD_SCRIPT
              valueFrom:
                configMapKeyRef: { name: {{ $name }}-held, key: script }
            - name: HIGHWATER_MACHINE
              valueFrom:
                fieldRef: { fieldPath: spec.nodeName }
            # Kubernetes 1.35 and later copy this label from the node. Otherwise the rack is empty.
            - name: HIGHWATER_RACK
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" }
            {{- range $setting, $value := merge (include "highwater.settings" . | fromYaml) .Values.settings }}
            - name: HIGHWATER_{{ $setting | upper | replace "-" "_" }}
              {{- /* Without toJson, Helm would print large numbers with an exponent. */}}
              value: {{ ternary $value (toJson $value) (kindIs "string" $value) | quote }}
            {{- end }}
            {{- if .Values.auth.enabled }}
            - name: HIGHWATER_SUPER_USER_PASSWORD
              valueFrom:
                secretKeyRef: { name: {{ include "highwater.adminSecret" . }}, key: password }
            {{- end }}
            {{- include "highwater.clientEnv" . | nindent 12 }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with .Values.remoteStorage.secretName }}
          envFrom:
            - secretRef: { name: {{ quote . }} }
          {{- end }}
          ports:
            - { name: client, containerPort: 9092 }
            - { name: peer, containerPort: 9093 }
            - { name: http, containerPort: 9094 }
            {{- if .Values.external.enabled }}
            - { name: external, containerPort: 9095 }
            {{- end }}
          # /healthz succeeds during log recovery and without a quorum, so no startup probe is needed.
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # /readyz succeeds once the node's replicas and its vote are back, which paces updates and evictions.
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: {{ $scheme }} }
            initialDelaySeconds: {{ .Values.readinessDelaySeconds }}
            periodSeconds: 3
            timeoutSeconds: 3
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/highwater }
            {{- if .Values.tls.enabled }}
            - { name: tls, mountPath: /run/secrets/highwater/tls, readOnly: true }
            {{- end }}
            {{- if .Values.tls.clientCaSecretName }}
            - { name: client-ca, mountPath: /run/secrets/highwater/client-ca, readOnly: true }
            {{- end }}
            {{- if .Values.auth.tokensSecretName }}
            - { name: tokens, mountPath: /run/secrets/highwater/tokens, readOnly: true }
            {{- end }}
      {{- if .Values.tls.enabled }}
      volumes:
        - name: tls
          secret: { secretName: {{ include "highwater.tlsSecret" . }} }
        {{- with .Values.tls.clientCaSecretName }}
        - name: client-ca
          secret: { secretName: {{ quote . }}, items: [{ key: ca.crt, path: ca.crt }] }
        {{- end }}
        {{- with .Values.auth.tokensSecretName }}
        - name: tokens
          secret: { secretName: {{ quote . }} }
        {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size | quote }}
