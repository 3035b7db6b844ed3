# NAME below stands for the release's name, with "-highwater" appended unless it contains that word.
fullnameOverride: ""
clusterDomain: cluster.local
# Set this if the pods have IPv6 addresses.
ipv6: false

image:
  repository: highwater
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# Every pod is a broker. Pod N has node ID N + 1. Run "highwater cluster remove" before you lower this.
replicas: 3
# The first 1, 3 or 5 pods are also controllers. After installation, the voters change only with
# "highwater cluster voters".
controllers: 3
# The numbers of pods, such as [0], that keep their volume but run no node, for "highwater cluster recover" or
# "highwater log verify". A change restarts nothing: delete a pod to apply it.
heldPods: []

# Further node settings, such as "memory-bytes: 1073741824". See docs/reference/configuration.md.
settings: {}

tls:
  # Without TLS, only the network policy keeps other pods from taking over the cluster through the peer port.
  enabled: true
  # A Secret with tls.crt, tls.key and ca.crt. Defaults to NAME-tls.
  secretName: ""
  # A Secret with the ca.crt that signs client certificates. The peer port refuses them.
  clientCaSecretName: ""

auth:
  # Requires TLS.
  enabled: true
  superUser: admin
  # A Secret with the super-user's password under the key "password". Defaults to NAME-admin.
  secretName: ""
  # A Secret that maps user names to passwords. A job sets them after each install and upgrade.
  usersSecretName: ""
  # A Secret with a tokens file under the key "tokens".
  tokensSecretName: ""

# A listener for clients outside Kubernetes, with a Service per pod and one for bootstrapping. Requires auth.
external:
  enabled: false
  # Clients bootstrap from NAME.DOMAIN, and reach pod N at NAME-N.DOMAIN.
  domain: ""
  # tls, or mtls to require client certificates too.
  security: tls
  # LoadBalancer or NodePort.
  type: LoadBalancer
  # LoadBalancer only: the port, and the CIDRs that may connect.
  port: 9095
  sourceRanges: []
  # NodePort only: the bootstrap port. The pods get the ports that follow it.
  firstNodePort: 30090
  annotations: {}

remoteStorage:
  # The bucket for tiered topics and backups, such as s3://bucket/prefix?region=eu-west-1.
  url: ""
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Leave it empty to use the service account's IAM role.
  secretName: ""

# Kubernetes does not allow changing these after installation. Resize the claims themselves.
storage:
  size: 20Gi
  # Defaults to the cluster's default class.
  className: ""

# There is no CPU limit, because throttling delays heartbeats. The memory limit includes the page cache.
resources:
  requests:
    cpu: 1
    memory: 2Gi
  limits:
    memory: 2Gi

scheduling:
  # Each of these two is "required" or "preferred". With "preferred", rescheduling can bring two replicas of a
  # partition onto one Kubernetes node, which "highwater cluster health" reports.
  separateNodes: required
  spreadOverZones: preferred
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""

# A new pod is not ready before this time. It must outlast cached DNS records (30 s in CoreDNS), or an update
# or eviction would stop the next pod while this one is still unreachable.
readinessDelaySeconds: 35
# Time to transfer leadership and flush every open log.
terminationGracePeriodSeconds: 90

disruptionBudget:
  enabled: true

# Opens the peer port only to this release's pods.
networkPolicy:
  enabled: true
  # NetworkPolicy peers that may use the client and HTTP ports. Empty allows all.
  clients: []

# Requires the Prometheus operator.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
  # With auth: a Secret with the "username" and "password" of a user who may describe the cluster.
  secretName: ""

serviceAccount:
  annotations: {}

podAnnotations: {}
podLabels: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

# Variables other than node settings, in the form of a container's "env".
extraEnv: []
