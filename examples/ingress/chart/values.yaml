image:
  repository: weir    # the image in your registry
  tag: ""             # default: the chart's appVersion
  pullPolicy: IfNotPresent
imagePullSecrets: []

replicas: 3

# true makes the replicas a weir cluster, which shares rate limits, health checks, statistics and the dashboard.
# They then form a StatefulSet, and each needs a small volume.
cluster: false
clusterOptions:
  existingSecret: ""  # a Secret with 64 hex digits in the key cluster.secret; default: one that Helm generates and keeps
  storageClass: ""
  storage: 1Gi
  domain: cluster.local

ingressClass:
  name: nginx         # also the value of the annotation kubernetes.io/ingress.class
  controller: k8s.io/ingress-nginx
  create: true        # false while ingress-nginx owns the class
  default: false
watchIngressWithoutClass: false
watchNamespaces: []   # default: all
exclusiveHosts: false # reserve each host for the namespace of its oldest Ingress
sslPassthrough: false
updateStatus: true    # false beside another controller of the same class
publishAddresses: []  # for the status; default: those of the Service
defaultCertificate: ""  # NAMESPACE/SECRET
defaultBackend: ""      # NAMESPACE/SERVICE

config: {}            # the keys of ingress-nginx's ConfigMap, such as proxy-body-size: 8m
tcp: {}               # such as 5432: shop/db:5432
udp: {}
extraArgs: []

service:
  type: LoadBalancer
  annotations: {}
  externalTrafficPolicy: Local  # keeps the clients' addresses
  loadBalancerClass: ""
  loadBalancerSourceRanges: []

shutdownDelay: 10s    # how long a terminating pod accepts clients, until the load balancer has noticed
resources:
  requests: {cpu: 100m, memory: 128Mi}
podAnnotations: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
