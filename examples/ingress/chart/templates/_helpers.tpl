{{- define "weir.name" -}}
{{ printf "%s-ingress" .Release.Name | trunc 45 | trimSuffix "-" }}
{{- end }}

{{/* The name of objects that have no namespace. */}}
{{- define "weir.globalName" -}}
{{ .Release.Namespace }}-{{ include "weir.name" . }}
{{- end }}

{{- define "weir.labels" -}}
app.kubernetes.io/name: weir
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "weir.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "weir.labels" . | nindent 2 }}
{{- end }}

{{/* The pod's port for a port of tcp or udp. It cannot be below 1024, because weir does not run as root. */}}
{{- define "weir.podPort" -}}
{{ if lt (int .) 1024 }}{{ add (int .) 20000 }}{{ else }}{{ int . }}{{ end }}
{{- end }}

{{- define "weir.subject" -}}
- kind: ServiceAccount
  name: {{ include "weir.name" . }}
  namespace: {{ .Release.Namespace | quote }}
{{- end }}

{{/* What the controller needs in a namespace whose Ingresses it serves. */}}
{{- define "weir.ingressRules" -}}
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
{{- if .Values.updateStatus }}
- apiGroups: [networking.k8s.io]
  resources: [ingresses/status]
  verbs: [patch]
{{- end }}
{{- end }}
