{{- $v := include "weir.values" . | fromJson }}
{{- $m := $v.metrics }}
{{- with and $m.enabled $m.service.enabled $m.service }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $v.name }}-metrics
  namespace: {{ $v.namespace | quote }}
  {{- include "weir.labelsAndAnnotations" (list $v .labels .annotations) | nindent 2 }}
spec:
  {{- include "weir.serviceSpec" . }}
  selector:
    {{- include "weir.selector" $v | nindent 4 }}
  ports:
    - name: {{ $m.portName }}
      port: {{ .servicePort }}
      targetPort: {{ $m.portName }}
      {{- include "weir.fields" (list 6 (dict "nodePort" (and (ne .type "ClusterIP") (int .nodePort)))) }}
{{- end }}
{{- with and $m.enabled $m.serviceMonitor.enabled $m.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $v.name }}
  namespace: {{ .namespace | default $v.namespace | quote }}
  {{- include "weir.labelsAndAnnotations" (list $v .additionalLabels .annotations) | nindent 2 }}
spec:
  namespaceSelector: {{ .namespaceSelector | default (dict "matchNames" (list $v.namespace)) | toJson }}
  selector:
    matchLabels:
      {{- include "weir.selector" $v | nindent 6 }}
  {{- include "weir.fields" (list 2 (pick . "jobLabel" "targetLabels" "labelLimit" "labelNameLengthLimit" "labelValueLengthLimit" "sampleLimit" "targetLimit")) }}
  endpoints:
    - port: {{ $m.portName }}
      interval: {{ .scrapeInterval }}
      {{- include "weir.fields" (list 6 (pick . "scrapeTimeout" "honorLabels" "relabelings" "metricRelabelings")) }}
{{- end }}
{{- with and $m.enabled $m.prometheusRule.enabled $m.prometheusRule }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $v.name }}
  namespace: {{ .namespace | default $v.namespace | quote }}
  {{- include "weir.labelsAndAnnotations" (list $v .additionalLabels .annotations) | nindent 2 }}
spec:
  groups:
    - name: {{ $v.name }}
      rules: {{ .rules | default list | toJson }}
{{- end }}
