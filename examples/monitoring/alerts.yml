# Prometheus alert rules: list this file under rule_files. The scrape job must be named weir.
groups:
  - name: weir
    rules:
      - alert: WeirDown
        expr: up{job="weir"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "weir on {{ $labels.instance }} is unreachable"

      - alert: WeirHealthCritical
        # Every node reports the health summary of the whole cluster, so these two fire once.
        expr: max(weir_health_problems{severity="critical"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "weir reports {{ $value }} critical problems"
          description: "`weir status` lists them, with their causes and suggested actions."

      - alert: WeirHealthWarning
        expr: max(weir_health_problems{severity="warning"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "weir reports {{ $value }} warnings"
          description: "`weir status` lists them, with their causes and suggested actions."

      - alert: WeirUpstreamWithoutServers
        # An upstream without an available server always has the queue gauge, even if it has no servers at all.
        expr: count by (instance, upstream) (weir_upstream_queued_requests) unless count by (instance, upstream) (weir_upstream_server_state{state="up"})
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Upstream {{ $labels.upstream }} has no available server on {{ $labels.instance }}"
          description: "Clients get 502. `weir upstream list {{ $labels.upstream }}` shows the reason."

      - alert: WeirServerFails
        # With expect_healthy, servers fail their checks by design. WeirHealthWarning fires if the wrong number of them pass.
        expr: |
          weir_upstream_server_state{state=~"unavail|ejected|unhealthy"} == 1
            unless on (instance, upstream, server) (
              weir_upstream_server_state{state="unhealthy"} and on (instance, upstream) weir_upstream_expected_healthy_servers)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Server {{ $labels.server }} in upstream {{ $labels.upstream }} is {{ $labels.state }}"
          description: "`weir upstream list {{ $labels.upstream }}` shows the reason and the start time."

      - alert: WeirErrors
        # What clients received, so it includes the 502s of weir itself when no backend responds.
        expr: |
          sum by (virtual_server) (rate(weir_virtual_server_requests_total{class="5xx"}[5m]))
            / (sum by (virtual_server) (rate(weir_virtual_server_requests_total[5m])) > 0) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.virtual_server }} fail with a 5xx status"
          description: "`weir requests` lists them."

      - alert: WeirUpstreamErrors
        # An upstream can fail although it serves too little of its virtual server's traffic for WeirErrors.
        expr: |
          sum by (upstream) (rate(weir_upstream_requests_total{class="5xx"}[5m]))
            / (sum by (upstream) (rate(weir_upstream_requests_total[5m])) > 0) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests for upstream {{ $labels.upstream }} fail with a 5xx status"
          description: "`weir upstream list {{ $labels.upstream }}` shows the state of its servers."

      - alert: WeirQueue
        expr: sum by (instance, upstream) (weir_upstream_queued_requests) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Upstream {{ $labels.upstream }} has had queued requests for 5 minutes"
          description: "All servers have reached max_conns."

      - alert: WeirNoQuorum
        # A partitioned node reports 0 although the others have a quorum.
        expr: max(weir_cluster_quorum) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The weir cluster has lost its quorum and rejects changes"
          description: "Client traffic is still served. `weir status` lists the unreachable nodes."

      - alert: WeirNodeGone
        # A partitioned node still reports itself as alive.
        expr: avg by (node) (weir_cluster_node_alive) < 0.5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} is unreachable from most nodes"

      - alert: WeirAddressOnNoNode
        expr: max by (address) (weir_cluster_address_nodes) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No node holds the virtual IP {{ $labels.address }}"
          description: "Clients cannot connect to this address. The error log of each node explains why it does not acquire it."

      - alert: WeirBGPSessionDown
        expr: weir_bgp_session_up == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no BGP session with {{ $labels.neighbor }}"
          description: "That router sends no clients to the node. weir status shows the session's last error."

      - alert: WeirNodeDegraded
        expr: max by (problem) (weir_cluster_nodes_degraded) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} weir nodes are degraded: {{ $labels.problem }}"
          description: "`weir status` lists the nodes and their problems."

      # Two weeks before expiry, or in the last fifth of a shorter lifetime.
      - alert: WeirCertificateExpires
        expr: >-
          min by (file, name) (
            weir_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
            unless weir_tls_certificate_expiry_timestamp_seconds - time()
              > (weir_tls_certificate_expiry_timestamp_seconds - weir_tls_certificate_start_timestamp_seconds) / 5
          )
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate for {{ $labels.name }} expires in {{ $value | humanizeDuration }}"
          description: "Renew {{ $labels.file }}. `weir cert list` shows why an automatic renewal has failed."

      - alert: WeirCertificatePending
        expr: max by (file, name) (weir_tls_certificate_pending) > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "There is no certificate for {{ $labels.name }}, so its TLS handshakes fail"
          description: "`weir cert list` shows the last error of {{ $labels.file }}."

      - alert: WeirCertificateRenewalFails
        expr: max by (file, name) (weir_tls_certificate_renewal_failed unless weir_tls_certificate_pending > 0) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate for {{ $labels.name }} cannot be renewed"
          description: "The previous certificate stays in use. `weir cert list` shows the last error of {{ $labels.file }}."

      - alert: WeirFilesRunOut
        expr: process_open_fds{job="weir"} / process_max_fds{job="weir"} > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its open file limit"
          description: "Raise LimitNOFILE in the systemd unit, or worker_rlimit_nofile."
