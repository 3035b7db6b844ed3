# Gives each pod its DNS name. Pods must resolve before they are ready, or they could never become so.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "highwater.name" . }}-nodes
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
    app.kubernetes.io/component: node
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "highwater.nodeLabels" . | nindent 4 }}
  ports:
    - { name: client, port: 9092, targetPort: client }
    - { name: peer, port: 9093, targetPort: peer }
    - { name: http, port: 9094, targetPort: http }
---
# The bootstrap address for clients inside Kubernetes.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "highwater.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  selector: {{- include "highwater.nodeLabels" . | nindent 4 }}
  ports:
    - { name: client, port: 9092, targetPort: client }
