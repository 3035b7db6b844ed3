# Turns on every part of the chart that needs no outside service. The fourth pod is only a broker.
replicas: 4
settings:
  memory-bytes: 134217728
  console: "on"
  console-read-only: true
auth:
  usersSecretName: users
  tokensSecretName: tokens
external:
  enabled: true
  domain: streams.example.org
serviceMonitor:
  enabled: true
  secretName: prometheus
  labels: { release: prometheus }
networkPolicy:
  clients:
    - namespaceSelector:
        matchLabels: { team: shop }
image:
  pullSecrets: [registry]
storage:
  className: fast
scheduling:
  spreadOverZones: required
  nodeSelector: { pool: storage }
  tolerations: [{ key: storage, operator: Exists }]
serviceAccount:
  annotations: { owner: streams }
podAnnotations: { owner: streams }
podLabels: { team: streams }
extraEnv: [{ name: UV_THREADPOOL_SIZE, value: "4" }]
