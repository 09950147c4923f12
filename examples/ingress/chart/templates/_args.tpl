{{/* The arguments of "weir ingress". */}}
{{- define "weir.ingressArgs" }}
{{- $own := print .namespace "/" .name -}}
- --controller-class={{ .ingressClass.controller }}
- --ingress-class={{ .ingressClass.annotationValue | default .ingressClass.name }}
- --configmap={{ $own }}
- --lease={{ $own }}
- --shutdown-delay={{ .shutdownDelay }}
- --http-port={{ .containerPort.http }}
- --https-port={{ .containerPort.https }}
- --healthz-port={{ .metrics.port }}
- --dashboard-port={{ .dashboardPort }}
- --service-https-port={{ include "weir.publicHTTPSPort" . }}
{{- if not .updateStatus }}
- --update-status=false
{{- else if .publishAddresses }}
- --publish-status-address={{ join "," .publishAddresses }}
{{- else if include "weir.publishedService" . }}
- --publish-service={{ include "weir.publishedService" . }}
{{- end }}
{{- if .ingressClassByName }}
- --ingress-class-by-name
{{- end }}
{{- if .watchIngressWithoutClass }}
- --watch-ingress-without-class
{{- end }}
{{- with .watchNamespaces }}
- --watch-namespace={{ join "," . }}
{{- end }}
{{- if .exclusiveHosts }}
- --exclusive-hosts
{{- end }}
{{- if .sslPassthrough }}
- --enable-ssl-passthrough
{{- end }}
{{- with .defaultCertificate }}
- --default-ssl-certificate={{ . }}
{{- end }}
{{- with .defaultBackend }}
- --default-backend-service={{ . }}
{{- end }}
{{- range $protocol := list "tcp" "udp" }}
{{- if index $ $protocol }}
- --{{ $protocol }}-services-configmap={{ $own }}-{{ $protocol }}
{{- end }}
{{- end }}
{{- if .cluster }}
- --cluster-join={{ .name }}-nodes.{{ .namespace }}.svc.{{ .clusterOptions.domain }}
- --cluster-address=$(POD_IP)
- --cluster-statefulset={{ $own }}
{{- if .clusterOptions.existingSecret }}
- --cluster-secret=/run/weir-cluster/cluster.secret
{{- end }}
{{- end }}
{{- range .extraArgs }}
- {{ . | quote }}
{{- end }}
{{- end }}

{{/* The port at which clients reach HTTPS. */}}
{{- define "weir.publicHTTPSPort" }}
{{- $hasLoadBalancer := and .service.enabled (eq .service.type "LoadBalancer") }}
{{- if and .hostNetwork (not $hasLoadBalancer) }}{{ .containerPort.https }}
{{- else if and .hostPort.enabled (not $hasLoadBalancer) }}{{ .hostPort.ports.https }}
{{- else if .service.external.enabled }}{{ .service.ports.https }}
{{- else }}{{ .service.internal.ports.https | default .service.ports.https }}
{{- end }}
{{- end }}
