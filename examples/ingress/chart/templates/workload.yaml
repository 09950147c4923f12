{{- $name := include "weir.name" . }}
{{- $own := printf "%s/%s" .Release.Namespace $name }}
apiVersion: apps/v1
kind: {{ ternary "StatefulSet" "Deployment" .Values.cluster }}
metadata:
  name: {{ $name }}
  {{- include "weir.metadata" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  {{- if .Values.cluster }}
  serviceName: {{ $name }}-nodes
  podManagementPolicy: Parallel  # the replicas wait for each other
  {{- else }}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  {{- end }}
  selector:
    matchLabels:
      {{- include "weir.labels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "weir.labels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: 300
      {{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
      {{- with index $.Values $field }}
      {{ $field }}: {{ toJson . }}
      {{- end }}
      {{- end }}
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
              {{- include "weir.labels" . | nindent 14 }}
      containers:
        - name: weir
          image: {{ printf "%s:%s" .Values.image.repository (toString (.Values.image.tag | default .Chart.AppVersion)) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [weir, ingress]
          args:
            - --controller-class={{ .Values.ingressClass.controller }}
            - --ingress-class={{ .Values.ingressClass.name }}
            - --configmap={{ $own }}
            - --lease={{ $own }}
            - --shutdown-delay={{ .Values.shutdownDelay }}
            {{- if not .Values.updateStatus }}
            - --update-status=false
            {{- else if .Values.publishAddresses }}
            - --publish-status-address={{ join "," .Values.publishAddresses }}
            {{- else }}
            - --publish-service={{ $own }}
            {{- end }}
            {{- if .Values.watchIngressWithoutClass }}
            - --watch-ingress-without-class
            {{- end }}
            {{- with .Values.watchNamespaces }}
            - --watch-namespace={{ join "," . }}
            {{- end }}
            {{- if .Values.exclusiveHosts }}
            - --exclusive-hosts
            {{- end }}
            {{- if .Values.sslPassthrough }}
            - --enable-ssl-passthrough
            {{- end }}
            {{- with .Values.defaultCertificate }}
            - --default-ssl-certificate={{ . }}
            {{- end }}
            {{- with .Values.defaultBackend }}
            - --default-backend-service={{ . }}
            {{- end }}
            {{- range $protocol := list "tcp" "udp" }}
            {{- if index $.Values $protocol }}
            - --{{ $protocol }}-services-configmap={{ $own }}-{{ $protocol }}
            {{- end }}
            {{- end }}
            {{- if .Values.cluster }}
            - --cluster-join={{ $name }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterOptions.domain }}
            - --cluster-address=$(POD_IP)
            - --cluster-expect={{ .Values.replicas }}
            - --cluster-secret=/run/weir-cluster/cluster.secret
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ . | quote }}
            {{- end }}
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
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: run, mountPath: /run/weir}
            {{- if .Values.cluster }}
            - {name: secret, mountPath: /run/weir-cluster, readOnly: true}
            - {name: data, mountPath: /var/lib/weir}
            {{- end }}
      volumes:
        - name: run
          emptyDir: {}
  {{- if .Values.cluster }}
        - name: secret
          secret: {secretName: {{ .Values.clusterOptions.existingSecret | default $name }}, defaultMode: 288}  # 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.clusterOptions.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.clusterOptions.storage }}}
  {{- end }}
