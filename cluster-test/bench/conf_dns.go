package main

import (
	"fmt"

	"github.com/weir-lb/weir/internal/testing/program"
)

// proxies returns the given programs, configured to ask the name server at resolver, and a cluster of each weir.
func (c dnsCase) proxies(programs []proxy, resolver string) (list []proxy) {
	for _, p := range programs {
		switch p.name {
		case "haproxy":
			p.conf = func(s setup) string { return c.haproxyConf(s, resolver) }
		case "nginx":
			p.conf = func(s setup) string { return withTempPaths(c.weirConf(s, resolver), s.dir) }
			args := p.args
			// The default log of conda-forge's nginx is in a directory that the prefix does not have.
			p.args = func(conf string, s setup) []string { return append(args(conf, s), "-e", "stderr") }
		default:
			p.conf = func(s setup) string { return c.weirConf(s, resolver) }
		}
		list = append(list, p)
		if p.isWeir() {
			p.name = fmt.Sprint(p.name, "-", dnsClusterNodes)
			p.nodes = dnsClusterNodes
			p.clustered = true
			list = append(list, p)
		}
	}
	return list
}

// weirConf returns the configuration of nginx and weir. Retries and passive health checks have their defaults.
func (c dnsCase) weirConf(s setup, resolver string) string {
	if c.valid != "" {
		resolver += " valid=" + c.valid
	}
	cluster := ""
	metrics := ""
	if s.clustered {
		cluster = clusterConf(s)
		metrics = "        location = /metrics { metrics; }\n" // for countAliveNodes
	}
	return program.KeepRoot() + fmt.Sprintf(`worker_processes 1;
pid %[1]s/proxy.pid;
error_log %[1]s/logs/error.log warn;
events { worker_connections 4096; }
%[2]shttp {
    access_log off;
    resolver %[3]s;
    upstream tasks {
        zone tasks 256k;
        server %[4]s service=%[5]s resolve;
        keepalive 16;
    }
    server {
        listen 127.0.0.1:%[6]d;
%[7]s        location / {
            proxy_pass http://tasks;
            proxy_http_version 1.1;
            proxy_set_header Connection "";
        }
    }
}
`, s.dir, cluster, resolver, c.server.domain, dnsService, s.port, metrics)
}

// haproxyConf is the equivalent of weirConf. retry-on matches the default of proxy_next_upstream. HAProxy ignores TTLs, and by
// default asks every second.
func (c dnsCase) haproxyConf(s setup, resolver string) string {
	return fmt.Sprintf(`global
    nbthread 1
    maxconn 2000
resolvers registry
    nameserver first %s
    accepted_payload_size 8192
listen in
    bind 127.0.0.1:%d
    mode http
    timeout connect 5s
    timeout client 60s
    timeout server 60s
    balance roundrobin
    retries 3
    option redispatch 1
    retry-on conn-failure empty-response response-timeout
    server-template task 10 %s resolvers registry resolve-prefer ipv4 init-addr none check
`, resolver, s.port, c.server.srvName())
}
