# weir as the Ingress controller of the class "nginx". Replace weir:0.1.0 with the image in your registry.
# Generated from the chart with its default values by "make manifest".
apiVersion: v1
kind: Namespace
metadata:
  name: weir
  labels: {pod-security.kubernetes.io/enforce: restricted}
---
# Source: weir/templates/service.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: weir-ingress
  namespace: "weir"
  labels:
    app.kubernetes.io/name: weir
    app.kubernetes.io/instance: "weir"
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: weir
      app.kubernetes.io/instance: "weir"
---
# Source: weir/templates/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: weir-ingress
  namespace: "weir"
  labels:
    app.kubernetes.io/name: weir
    app.kubernetes.io/instance: "weir"
---
# Source: weir/templates/config.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: weir-ingress
  namespace: "weir"
  labels:
    app.kubernetes.io/name: weir
    app.kubernetes.io/instance: "weir"
---
# Source: weir/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: weir-weir-ingress
rules:
  - apiGroups: [networking.k8s.io]
    resources: [ingressclasses]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [configmaps, secrets, services]
    verbs: [list, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
  - apiGroups: [networking.k8s.io]
    resources: [ingresses]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [events]
    verbs: [create]
  - apiGroups: [networking.k8s.io]
    resources: [ingresses/status]
    verbs: [patch]
---
# Source: weir/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: weir-weir-ingress
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: weir-weir-ingress}
subjects:
  - kind: ServiceAccount
    name: weir-ingress
    namespace: "weir"
---
# Source: weir/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: weir-ingress
  namespace: "weir"
  labels:
    app.kubernetes.io/name: weir
    app.kubernetes.io/instance: "weir"
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [weir-ingress]
    verbs: [get, update]
---
# Source: weir/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: weir-ingress
  namespace: "weir"
  labels:
    app.kubernetes.io/name: weir
    app.kubernetes.io/instance: "weir"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weir-ingress}
subjects:
  - kind: ServiceAccount
    name: weir-ingress
    namespace: "weir"
---
# Source: weir/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: weir-ingress
  namespace: "weir"
  labels:
    app.kubernetes.io/name: weir
    app.kubernetes.io/instance: "weir"
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local
  selector:
    app.kubernetes.io/name: weir
    app.kubernetes.io/instance: "weir"
  ports:
    - {name: http, port: 80, targetPort: http}
    - {name: https, port: 443, targetPort: https}
---
# Source: weir/templates/workload.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: weir-ingress
  namespace: "weir"
  labels:
    app.kubernetes.io/name: weir
    app.kubernetes.io/instance: "weir"
spec:
  replicas: 3
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels:
      app.kubernetes.io/name: weir
      app.kubernetes.io/instance: "weir"
  template:
    metadata:
      labels:
        app.kubernetes.io/name: weir
        app.kubernetes.io/instance: "weir"
    spec:
      serviceAccountName: weir-ingress
      terminationGracePeriodSeconds: 300
      securityContext:
        runAsNonRoot: true
        runAsUser: 101
        runAsGroup: 101
        fsGroup: 101
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: weir
              app.kubernetes.io/instance: "weir"
      containers:
        - name: weir
          image: "weir:0.1.0"
          imagePullPolicy: IfNotPresent
          command: [weir, ingress]
          args:
            - --controller-class=k8s.io/ingress-nginx
            - --ingress-class=nginx
            - --configmap=weir/weir-ingress
            - --lease=weir/weir-ingress
            - --shutdown-delay=10s
            - --publish-service=weir/weir-ingress
          env:
            - {name: WEIR_CONF, value: /run/weir/weir.conf}  # for commands such as "weir status"
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
          ports:
            - {name: http, containerPort: 8080}
            - {name: https, containerPort: 8443}
            - {name: metrics, containerPort: 10254}
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 1
            failureThreshold: 120
          readinessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 2
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources: {"requests":{"cpu":"100m","memory":"128Mi"}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: run, mountPath: /run/weir}
      volumes:
        - name: run
          emptyDir: {}
---
# Source: weir/templates/config.yaml
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: "nginx"
spec:
  controller: "k8s.io/ingress-nginx"
