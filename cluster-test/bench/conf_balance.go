package main

import (
	"fmt"
	"strings"
)

// balanceHTTPBlock returns a proxy with least_conn over s.balancedPorts.
func balanceHTTPBlock(s setup) string {
	upstream := "        zone backends 256k;\n"
	if s.sync {
		upstream = "        zone backends 256k sync;\n"
	}
	for _, port := range s.balancedPorts {
		upstream += fmt.Sprintf("        server 127.0.0.1:%d max_conns=%d;\n", port, s.maxConns)
	}
	if s.maxConns > 0 {
		upstream += "        queue 10000;\n"
	}
	metrics := ""
	if s.clustered { // for countAliveNodes
		metrics = "        location = /metrics { metrics; }\n"
	}
	return fmt.Sprintf(`http {
    access_log off;
    keepalive_requests 1000000000;
    upstream backends {
        least_conn;
%s        keepalive 512;
        keepalive_requests 1000000000;
    }
    server {
%s%s        location / {
            proxy_pass http://backends;
            proxy_http_version 1.1;
            proxy_set_header Connection "";
        }
    }
}
`, upstream, nginxListen(s), metrics)
}

// haproxyBalanceConf is the equivalent of balanceHTTPBlock.
func haproxyBalanceConf(s setup) string {
	var b strings.Builder
	fmt.Fprintf(&b, `global
    nbthread 1
listen in
    bind 127.0.0.1:%d backlog 4096
    mode http
    http-reuse always
    timeout connect 60s
    timeout client 1h
    timeout server 1h
    balance leastconn
`, s.port)
	for i, port := range s.balancedPorts {
		fmt.Fprintf(&b, "    server s%d 127.0.0.1:%d maxconn %d\n", i, port, s.maxConns)
	}
	return b.String()
}
