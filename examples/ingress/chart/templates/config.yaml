{{- $name := include "weir.name" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  {{- include "weir.metadata" . | nindent 2 }}
{{- with .Values.config }}
data:
  {{- range $key, $value := . }}
  {{- /* Helm reads numbers as floats, which it would print with an exponent. */}}
  {{ $key | quote }}: {{ ternary (toJson $value) (toString $value) (kindIs "float64" $value) | quote }}
  {{- end }}
{{- end }}
{{- range $protocol := list "tcp" "udp" }}
{{- with index $.Values $protocol }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-{{ $protocol }}
  {{- include "weir.metadata" $ | nindent 2 }}
data:
  {{- range $port, $service := . }}
  {{ include "weir.podPort" $port | quote }}: {{ $service | quote }}
  {{- end }}
{{- end }}
{{- end }}
{{- if .Values.ingressClass.create }}
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: {{ .Values.ingressClass.name | quote }}
  {{- if .Values.ingressClass.default }}
  annotations:
    ingressclass.kubernetes.io/is-default-class: "true"
  {{- end }}
spec:
  controller: {{ .Values.ingressClass.controller | quote }}
{{- end }}
