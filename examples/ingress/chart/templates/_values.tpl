{{/*
weir.values returns the effective values as JSON, which all other templates use instead of .Values. It adds "name", "namespace", "release",
"warnings" and the results of weir.assignPorts.

defaults.json is a copy of values.yaml, which a template cannot read; "make manifest" writes it. It tells known values from unknown ones,
and supplies those that "helm upgrade --reuse-values" leaves out.
*/}}
{{- define "weir.values" }}
{{- $known := .Files.Get "defaults.json" | fromJson }}
{{- $_ := set $known "resources" dict }}
{{- $v := $known | toJson | fromJson }}
{{- $_ = set $v "warnings" list }}
{{- /* Helm deletes a value that is set to null, and these must not return then. */}}
{{- $_ = set $v.service "externalTrafficPolicy" "" }}
{{- $_ = set $v.autoscaling "targetCPUUtilizationPercentage" 0 }}
{{- $_ = set $v.autoscaling "targetMemoryUtilizationPercentage" 0 }}
{{- $given := .Values | toJson | fromJson }}
{{- include "weir.expandTemplates" (list $ $given (list "tcp" "udp")) }}
{{- include "weir.overlay" (list $v $v (omit $given "controller" "global") $known "") }}
{{- $_ = set $v "release" .Release.Name }}
{{- $_ = set $v "namespace" ($v.namespaceOverride | default .Release.Namespace) }}
{{- $name := empty $v.fullnameOverride | ternary (print .Release.Name "-ingress") (print $v.fullnameOverride "-controller") }}
{{- $_ = set $v "name" ($name | trunc 45 | trimSuffix "-") }}
{{- $_ = set $v "extraArgs" (include "weir.args" $v.extraArgs | fromJsonArray) }}
{{- if kindIs "map" $v.defaultBackend }}
  {{- if $v.defaultBackend.enabled }}
    {{- include "weir.warn" (list $v "defaultBackend.enabled is ignored: deploy the backend yourself, and set defaultBackend to NAMESPACE/SERVICE") }}
  {{- end }}
  {{- $_ = set $v "defaultBackend" "" }}
{{- end }}
{{- with $given.controller }}
  {{- include "weir.applyControllerValues" (list $ $v . $known) }}
{{- end }}
{{- include "weir.expandTemplates" (list $ $v (list "affinity" "topologySpreadConstraints" "hostAliases" "extraInitContainers")) }}
{{- include "weir.checkValues" $v }}
{{- include "weir.assignPorts" $v }}
{{- toJson $v }}
{{- end }}

{{- define "weir.warn" }}
{{- $v := first . }}
{{- $_ := set $v "warnings" (append $v.warnings (print "WARNING: " (last .))) }}
{{- end }}

{{/* Copies the known values of a map, and warns of the others. A map whose default is empty may have any keys. */}}
{{- define "weir.overlay" }}
{{- $v := index . 0 }}
{{- $to := index . 1 }}
{{- $known := index . 3 }}
{{- $path := index . 4 }}
{{- range $key, $value := index . 2 }}
  {{- $default := get $known $key }}
  {{- if not (hasKey $known $key) }}
    {{- include "weir.warn" (list $v (printf "the value %s%s is unknown, and ignored" $path $key)) }}
  {{- else if not (kindIs "map" $default) }}
    {{- $_ := set $to $key $value }}
  {{- else if not (kindIs "map" $value) }}
    {{- if $value }}
      {{- include "weir.warn" (list $v (printf "the value %s%s is not a map, and ignored" $path $key)) }}
    {{- end }}
  {{- else if $default }}
    {{- include "weir.overlay" (list $v (get $to $key) $value $default (print $path $key ".")) }}
  {{- else }}
    {{- $_ := mergeOverwrite (get $to $key) $value }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Applies the values below "controller", as the chart of ingress-nginx names them. */}}
{{- define "weir.applyControllerValues" }}
{{- $v := index . 1 }}
{{- $c := index . 2 }}
{{- include "weir.expandTemplates" (list (first .) $c (list "config" "service")) }}
{{- /* These names mean something else there. */}}
{{- $known := omit (last .) "image" "tcp" "udp" }}
{{- include "weir.overlay" (list $v $v (omit $c "replicaCount" "ingressClass" "ingressClassResource" "scope" "extraArgs" "image") $known "controller.") }}
{{- if $c.image }}
  {{- include "weir.warn" (list $v "controller.image is ignored, because it names the image of ingress-nginx: set image.repository") }}
{{- end }}
{{- if hasKey $c "replicaCount" }}
  {{- $_ := set $v "replicas" $c.replicaCount }}
{{- end }}
{{- with $c.ingressClass }}
  {{- $_ := set $v.ingressClass "annotationValue" . }}
{{- end }}
{{- $names := dict "name" "name" "enabled" "create" "default" "default" "controllerValue" "controller" "annotations" "annotations" "aliases" "aliases" }}
{{- $class := dict }}
{{- include "weir.overlay" (list $v $class $c.ingressClassResource $names "controller.ingressClassResource.") }}
{{- range $key, $value := $class }}
  {{- $_ := set $v.ingressClass (get $names $key) $value }}
{{- end }}
{{- $scope := dict "enabled" false "namespace" "" "namespaceSelector" "" }}
{{- include "weir.overlay" (list $v $scope $c.scope $scope "controller.scope.") }}
{{- if $scope.enabled }}
  {{- $_ := set $v "watchNamespaces" (list ($scope.namespace | default $v.namespace | replace "$(POD_NAMESPACE)" $v.namespace)) }}
{{- else if and $scope.namespaceSelector (not $v.watchNamespaces) }}
  {{- fail "controller.scope.namespaceSelector is not supported, and ignoring it would serve all namespaces: list them in watchNamespaces" }}
{{- end }}
{{- /* The permissions depend on these options. */}}
{{- $valueOf := dict "--default-ssl-certificate" "defaultCertificate" "--default-backend-service" "defaultBackend" }}
{{- range include "weir.args" $c.extraArgs | fromJsonArray }}
  {{- $option := splitn "=" 2 . }}
  {{- if hasKey $valueOf $option._0 }}
    {{- $_ := set $v (get $valueOf $option._0) ($option._1 | default "" | replace "$(POD_NAMESPACE)" $v.namespace) }}
  {{- else }}
    {{- $_ := set $v "extraArgs" (append $v.extraArgs .) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Returns a list or a map of options as a JSON list. */}}
{{- define "weir.args" }}
{{- $args := . | default list }}
{{- if kindIs "map" $args }}
  {{- $args = list }}
  {{- range $name, $value := . }}
    {{- $text := include "weir.text" $value }}
    {{- $args = append $args (print "--" $name (empty $text | ternary "" "=") $text) }}
  {{- end }}
{{- end }}
{{- toJson $args }}
{{- end }}

{{/* Expands the templates in some entries of a map. */}}
{{- define "weir.expandTemplates" }}
{{- $map := index . 1 }}
{{- range $key := last . }}
  {{- $text := pick $map $key | toYaml }}
  {{- if contains "{{" $text }}
    {{- $text = replace `"ingress-nginx.name"` `"weir.appName"` $text }}
    {{- $_ := set $map $key (get (tpl $text (first $) | fromYaml) $key) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Rejects or corrects values that contradict each other. */}}
{{- define "weir.checkValues" }}
{{- if not (has .kind (list "Deployment" (empty .cluster | ternary "DaemonSet" "StatefulSet"))) }}
  {{- fail "kind must be Deployment or DaemonSet, and cluster: true always makes a StatefulSet" }}
{{- end }}
{{- if .cluster }}
  {{- $_ := set . "kind" "StatefulSet" }}
  {{- if or (eq (toString .updateStrategy.type) "Recreate") (hasKey (.updateStrategy.rollingUpdate | default dict) "maxSurge") }}
    {{- include "weir.warn" (list . "updateStrategy is ignored, because a StatefulSet has neither maxSurge nor Recreate") }}
    {{- $_ = set . "updateStrategy" dict }}
  {{- end }}
{{- end }}
{{- if and .autoscaling.enabled (eq .kind "DaemonSet") }}
  {{- include "weir.warn" (list . "autoscaling is ignored for a DaemonSet") }}
  {{- $_ := set .autoscaling "enabled" false }}
{{- end }}
{{- if and .service.internal.enabled (not .service.internal.annotations) (not .service.internal.loadBalancerClass) (eq (.service.internal.type | default .service.type) "LoadBalancer") }}
  {{- include "weir.warn" (list . "service.internal is ignored, because its load balancer would be public without annotations") }}
  {{- $_ := set .service.internal "enabled" false }}
{{- end }}
{{- if and (not .metrics.enabled) (or .metrics.serviceMonitor.enabled .metrics.prometheusRule.enabled) }}
  {{- include "weir.warn" (list . "metrics.serviceMonitor and metrics.prometheusRule are ignored without metrics.enabled") }}
{{- end }}
{{- if and .updateStatus (not .publishAddresses) (not (include "weir.publishedService" .)) (not (contains "--publish-" (toJson .extraArgs))) }}
  {{- include "weir.warn" (list . "the status of Ingresses stays empty, because no Service is published: set publishAddresses") }}
{{- end }}
{{- if regexMatch `app.kubernetes.io/name"(:|,"operator":"In","values":\[)"ingress-nginx"` (toJson (list .affinity .topologySpreadConstraints)) }}
  {{- include "weir.warn" (list . "affinity or topologySpreadConstraints selects the pods of ingress-nginx: these have app.kubernetes.io/name: weir") }}
{{- end }}
{{- end }}

{{/*
Completes "containerPort", and sets "dashboardPort", "hasLowPort" and "streams", which lists the entries of tcp and udp. An entry's port in
the pod is about 20000 higher if it is below 1024, or if weir uses it.
*/}}
{{- define "weir.assignPorts" }}
{{- $_ := merge .containerPort (empty .hostNetwork | ternary (dict "http" 8080 "https" 8443) (dict "http" 80 "https" 443)) }}
{{- /* On a machine, 10255 may be the kubelet's. */}}
{{- $_ = set . "dashboardPort" (empty .hostNetwork | ternary 10255 10246) }}
{{- $own := dict "tcp" (concat (values .containerPort) (list .metrics.port .dashboardPort 8442)) "udp" list }}
{{- if .cluster }}
  {{- $own = dict "tcp" (concat $own.tcp (list 7946 7947)) "udp" (list 7946) }}
{{- end }}
{{- $streams := list }}
{{- $lowest := 1024 }}
{{- range $protocol, $ports := $own }}
  {{- $taken := toStrings $ports }}
  {{- $entries := get $ $protocol }}
  {{- range $port, $target := $entries }}
    {{- $podPort := $port }}
    {{- if and $.hostNetwork (has $port $taken) }}
      {{- fail (printf "%s.%s: with hostNetwork, weir needs this port itself" $protocol $port) }}
    {{- else if or (has $port $taken) (and (lt (int $port) 1024) (not $.hostNetwork)) }}
      {{- range $step := until (add1 (add (len $taken) (len $entries)) | int) }}
        {{- $podPort = add (mod $port 40000) 20000 $step | toString }}
        {{- if not (or (has $podPort $taken) (hasKey $entries $podPort)) }}{{ break }}{{ end }}
      {{- end }}
    {{- end }}
    {{- $taken = append $taken $podPort }}
    {{- $streams = append $streams (dict "protocol" $protocol "port" $port "podPort" $podPort "target" $target) }}
  {{- end }}
  {{- range $taken }}
    {{- $lowest = min $lowest . }}
  {{- end }}
{{- end }}
{{- $_ = set . "streams" $streams }}
{{- $_ = set . "hasLowPort" (lt $lowest 1024) }}
{{- end }}
