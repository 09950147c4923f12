{{- $v := include "weir.values" . | fromJson }}
{{- $fewest := empty $v.autoscaling.enabled | ternary $v.replicas $v.autoscaling.minReplicas | int }}
{{- /* With one replica, minAvailable would keep its node from being drained. */}}
{{- if and (ne $v.kind "DaemonSet") (or (gt $fewest 1) (not $v.minAvailable)) }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $v.name }}
  {{- include "weir.metadata" $v | nindent 2 }}
spec:
  {{- if $v.minAvailable }}
  minAvailable: {{ $v.minAvailable }}
  {{- else }}
  maxUnavailable: {{ $v.maxUnavailable }}
  {{- end }}
  {{- include "weir.fields" (list 2 (pick $v "unhealthyPodEvictionPolicy")) }}
  selector:
    matchLabels:
      {{- include "weir.selector" $v | nindent 6 }}
{{- end }}
{{- with and $v.autoscaling.enabled $v.autoscaling }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $v.name }}
  namespace: {{ $v.namespace | quote }}
  {{- include "weir.labelsAndAnnotations" (list $v dict .annotations) | nindent 2 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: {{ $v.kind }}, name: {{ $v.name }}}
  minReplicas: {{ .minReplicas }}
  maxReplicas: {{ .maxReplicas }}
  {{- include "weir.fields" (list 2 (pick . "behavior")) }}
  metrics:
    {{- range $resource, $percent := dict "cpu" .targetCPUUtilizationPercentage "memory" .targetMemoryUtilizationPercentage }}
    {{- if $percent }}
    - type: Resource
      resource:
        name: {{ $resource }}
        target: {type: Utilization, averageUtilization: {{ $percent }}}
    {{- end }}
    {{- end }}
    {{- include "weir.items" (list 4 $v.autoscalingTemplate) }}
{{- end }}
