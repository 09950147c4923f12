{{- $v := include "weir.values" . | fromJson }}
{{- $services := dict }}
{{- if and $v.service.enabled $v.service.external.enabled }}
  {{- $_ := set $services $v.name $v.service }}
{{- end }}
{{- if and $v.service.enabled $v.service.internal.enabled }}
  {{- $_ := set $services (print $v.name "-internal") (merge $v.service.internal (pick $v.service "type" "labels" "ports" "targetPorts")) }}
{{- end }}
{{- range $name, $s := $services }}
{{- $hasNodePorts := ne $s.type "ClusterIP" }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ $v.namespace | quote }}
  {{- include "weir.labelsAndAnnotations" (list $v (merge dict (dig "external" "labels" dict $s) $s.labels) $s.annotations) | nindent 2 }}
spec:
  {{- include "weir.serviceSpec" $s }}
  selector:
    {{- include "weir.selector" $v | nindent 4 }}
  ports:
    {{- range $scheme := list "http" "https" }}
    {{- if get $v.service (print "enable" (title $scheme)) }}
    {{- $target := get $s.targetPorts $scheme | toString }}
    - name: {{ $scheme }}
      port: {{ get $s.ports $scheme }}
      {{- /* 80 and 443 are the ports in the pods of ingress-nginx. */}}
      targetPort: {{ get (dict "80" "http" "443" "https") $target | default $target }}
      {{- include "weir.fields" (list 6 (dict "appProtocol" (and $s.appProtocol $scheme) "nodePort" (and $hasNodePorts (int (get $s.nodePorts $scheme))))) }}
    {{- end }}
    {{- end }}
    {{- range $v.streams }}
    - name: {{ .protocol }}-{{ .port }}
      protocol: {{ upper .protocol }}
      port: {{ .port }}
      targetPort: {{ .podPort }}
      {{- include "weir.fields" (list 6 (dict "nodePort" (and $hasNodePorts (int (dig .protocol .port 0 $s.nodePorts))))) }}
    {{- end }}
{{- end }}
{{- if $v.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $v.name }}
  {{- include "weir.metadata" $v | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "weir.selector" $v | nindent 6 }}
  policyTypes: [Ingress, Egress]
  egress: [{}]
  ingress:
    - ports:
        {{- range $v.containerPort }}
        - {port: {{ . }}}
        {{- end }}
        {{- if $v.metrics.enabled }}
        - {port: {{ $v.metrics.port }}}
        {{- end }}
        {{- range $v.streams }}
        - {port: {{ .podPort }}, protocol: {{ upper .protocol }}}
        {{- end }}
    {{- if $v.cluster }}
    - ports: [{port: 7946}, {port: 7946, protocol: UDP}, {port: 7947}]
      from:
        - podSelector:
            matchLabels:
              {{- include "weir.selector" $v | nindent 14 }}
    {{- end }}
{{- end }}
