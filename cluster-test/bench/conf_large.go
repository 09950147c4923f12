package main

import (
	"fmt"
	"strings"
)

// Dimensions of the large configuration for the start and reload cases. Each site has a certificate.
const (
	largeConfPools   = 10
	serversPerPool   = 100
	largeConfSites   = 4
	locationsPerSite = 50
)

// poolServerAddr returns a distinct address for each server, on the backend's second port.
func poolServerAddr(s setup, pool, server int) string {
	return fmt.Sprintf("127.1.%d.%d:%d", pool, server+1, s.backends[1])
}

// poolListens returns the backend's listen directives for all of those addresses.
func poolListens(port int) string {
	var b strings.Builder
	for pool := range largeConfPools {
		for server := range serversPerPool {
			fmt.Fprintf(&b, "        listen %s;\n", poolServerAddr(setup{backends: [2]int{1: port}}, pool, server))
		}
	}
	return b.String()
}

// writeLargeConf writes the pools and sites for nginx and weir. Only weir gets health checks.
func writeLargeConf(b *strings.Builder, s setup) {
	for pool := range largeConfPools {
		fmt.Fprintf(b, "    upstream pool%d {\n        zone pool%[1]d 512k;\n        keepalive 32;\n", pool)
		for server := range serversPerPool {
			fmt.Fprintf(b, "        server %s max_fails=3 fail_timeout=10s;\n", poolServerAddr(s, pool, server))
		}
		b.WriteString("    }\n")
	}
	for site := range largeConfSites {
		backlog := ""
		if site == 0 {
			backlog = " backlog=4096"
		}
		kind := []keyType{ecdsa, rsa}[site%2]
		fmt.Fprintf(b, "    server {\n        listen 127.0.0.1:%d%s;\n        listen 127.0.0.1:%d ssl%[2]s;\n"+
			"        server_name shop%[4]d.example.org *.shop%[4]d.example.org;\n"+
			"        ssl_certificate %[5]s/%[6]s.crt;\n        ssl_certificate_key %[5]s/%[6]s.key;\n        add_header X-Edition %[7]d;\n",
			s.port, backlog, s.tlsPort, site, s.ssl, kind, s.revision)
		for location := range locationsPerSite {
			fmt.Fprintf(b, "        location /area%d/ {\n            proxy_pass http://pool%d/;\n"+
				"            proxy_set_header X-Area %[1]d;\n", location, location%largeConfPools)
			if s.healthChecks && site == 0 && location < largeConfPools {
				b.WriteString("            health_check interval=5s;\n")
			}
			b.WriteString("        }\n")
		}
		b.WriteString("    }\n")
	}
}

// haproxyLargeConf is the HAProxy equivalent of writeLargeConf.
func haproxyLargeConf(s setup) string {
	var b strings.Builder
	fmt.Fprintf(&b, `global
    nbthread 1
defaults
    mode http
    log 127.0.0.1:9 local0
    option httplog
    option forwardfor
    timeout connect 60s
    timeout client 1h
    timeout server 1h
frontend in
    bind 127.0.0.1:%d backlog 4096
    bind 127.0.0.1:%d backlog 4096 ssl crt %s/ecdsa.pem crt %[3]s/rsa.pem
    http-response set-header X-Edition %[4]d
`, s.port, s.tlsPort, s.ssl, s.revision)
	for site := range largeConfSites {
		for location := range locationsPerSite {
			fmt.Fprintf(&b, "    use_backend pool%d if { hdr(host) shop%d.example.org } { path_beg /area%d/ }\n", location%largeConfPools, site, location)
		}
	}
	for pool := range largeConfPools {
		fmt.Fprintf(&b, "backend pool%d\n    balance roundrobin\n    option httpchk GET /\n    default-server inter 5s\n", pool)
		for server := range serversPerPool {
			fmt.Fprintf(&b, "    server s%d %s check\n", server, poolServerAddr(s, pool, server))
		}
	}
	return b.String()
}
