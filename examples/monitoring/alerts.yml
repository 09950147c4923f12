# Alerts for Prometheus: name this file under rule_files. The job that asks weir is to be called weir.
groups:
  - name: weir
    rules:
      - alert: WeirDown
        expr: up{job="weir"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"

      - alert: WeirUpstreamWithoutServers
        # Every upstream has the queue gauge, also one without any server.
        expr: count by (instance, upstream) (weir_upstream_queued_requests) unless count by (instance, upstream) (weir_upstream_server_state{state="up"})
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Upstream {{ $labels.upstream }} has no server that is up, as {{ $labels.instance }} sees it"
          description: "Clients get 502. `weir upstream list {{ $labels.upstream }}` tells why."

      - alert: WeirServerFails
        expr: weir_upstream_server_state{state=~"unavail|unhealthy"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.server }} of {{ $labels.upstream }} is {{ $labels.state }}"
          description: "`weir upstream list {{ $labels.upstream }}` tells why, and since when."

      - alert: WeirErrors
        expr: |
          sum by (upstream) (rate(weir_upstream_server_responses_total{code=~"5.."}[5m]))
            / sum by (upstream) (rate(weir_upstream_server_responses_total[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the replies of {{ $labels.upstream }} are errors"

      - alert: WeirQueue
        expr: sum by (instance, upstream) (weir_upstream_queued_requests) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Requests wait for a server of {{ $labels.upstream }} for minutes"
          description: "All servers are at their max_conns."

      - alert: WeirNoQuorum
        expr: min(weir_cluster_quorum) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A cluster of weir cannot agree on changes"
          description: "Requests are served. `weir status` names the nodes that are missing."

      - alert: WeirNodeGone
        # A node that is cut off still reports itself as alive.
        expr: avg by (node) (weir_cluster_node_alive) < 0.5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} is unreachable for most nodes"

      - alert: WeirAddressOnNoNode
        expr: max by (address) (weir_cluster_address_nodes) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No node holds the virtual address {{ $labels.address }}"
          description: "Clients who know that address reach nobody. The error log of each node says why it does not take it."

      - alert: WeirNodeAiling
        expr: max by (trouble) (weir_cluster_nodes_ailing) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes do not go along with the others: {{ $labels.trouble }}"
          description: "`weir status` names them."

      - alert: WeirCertificateExpires
        expr: min by (file, name) (weir_tls_certificate_expiry_timestamp_seconds) - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate for {{ $labels.name }} expires in {{ $value | humanizeDuration }}"
          description: "Renew {{ $labels.file }}, then `weir -s reload`."

      - alert: WeirFilesRunOut
        expr: process_open_fds{job="weir"} / process_max_fds{job="weir"} > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of the files open that it may"
          description: "Raise LimitNOFILE of the service, or worker_rlimit_nofile."
