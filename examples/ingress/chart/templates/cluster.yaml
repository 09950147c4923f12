{{- $v := include "weir.values" . | fromJson }}
{{- if $v.cluster }}
# The replicas find each other through this Service, even before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $v.name }}-nodes
  {{- include "weir.metadata" $v | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "weir.selector" $v | nindent 4 }}
  ports:
    - {name: gossip, port: 7946}
    - {name: gossip-udp, port: 7946, protocol: UDP}
    - {name: peer, port: 7947}
{{- if not $v.clusterOptions.existingSecret }}
---
# The first pod fills this Secret. Helm keeps it, because the volumes, which also stay, are useless without it.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $v.name }}-cluster
  {{- include "weir.metadata" $v | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
{{- end }}
{{- end }}
