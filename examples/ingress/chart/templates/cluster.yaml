{{- if .Values.cluster }}
{{- $name := include "weir.name" . }}
# The replicas find each other through this Service, even before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  {{- include "weir.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "weir.labels" . | nindent 4 }}
  ports:
    - {name: gossip, port: 7946}
    - {name: gossip-udp, port: 7946, protocol: UDP}
    - {name: peer, port: 7947}
{{- if not .Values.clusterOptions.existingSecret }}
{{- $existing := lookup "v1" "Secret" .Release.Namespace $name }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  {{- include "weir.metadata" . | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep  # the volumes, which Helm also keeps, are useless without it
data:
  cluster.secret: {{ dig "data" "cluster.secret" (randAlphaNum 64 | sha256sum | b64enc) $existing }}
{{- end }}
{{- end }}
