{{- $v := include "weir.values" . | fromJson }}
{{- $global := print $v.namespace "-" $v.name }}
{{- if $v.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "weir.serviceAccount" $v }}
  namespace: {{ $v.namespace | quote }}
  {{- include "weir.labelsAndAnnotations" (list $v dict $v.serviceAccount.annotations) | nindent 2 }}
{{- end }}
{{- if $v.rbac.create }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $global }}
rules:
  - apiGroups: [networking.k8s.io]
    resources: [ingressclasses]
    verbs: [list, watch]
  {{- if not $v.watchNamespaces }}
  {{- include "weir.ingressRules" $v | nindent 2 }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $global }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $global }}}
subjects:
  {{- include "weir.subject" $v | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $v.name }}
  {{- include "weir.metadata" $v | nindent 2 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ $v.name }}]
    verbs: [get, update]
  {{- if $v.cluster }}
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ $v.name }}-cluster]
    verbs: [get, update]
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [{{ $v.name }}]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
  {{- if not $v.clusterOptions.existingSecret }}
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ $v.name }}-cluster]
    verbs: [get, patch]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ $v.name }}]  # earlier charts kept the secret here
    verbs: [get]
  {{- end }}
  {{- end }}
  {{- if $v.watchNamespaces }}
  - apiGroups: [""]
    resources: [configmaps, services]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [events]
    verbs: [create]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $v.name }}
  {{- include "weir.metadata" $v | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $v.name }}}
subjects:
  {{- include "weir.subject" $v | nindent 2 }}
{{- if $v.watchNamespaces }}
{{- $namespaces := $v.watchNamespaces }}
{{- range compact (list $v.defaultCertificate $v.defaultBackend (and $v.publishService.pathOverride (include "weir.publishedService" $v))) }}
{{- $namespaces = append $namespaces (splitList "/" . | first) }}
{{- end }}
{{- range uniq $namespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $global }}
  namespace: {{ . | quote }}
rules:
  {{- include "weir.ingressRules" $v | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $global }}
  namespace: {{ . | quote }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $global }}}
subjects:
  {{- include "weir.subject" $v | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
