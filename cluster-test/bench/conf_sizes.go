package main

import (
	"fmt"
	"strings"
)

// confSize gives the dimensions of a configuration. Requests go to one location of one host, and round-robin over all
// servers.
type confSize struct{ hosts, locations, servers int }

// The two sizes that are compared.
const smallSize, largeSize = 10, 10_000

// baselineSizes is configurationSizes for the minimal relay, which only has servers. It is a separate case because the
// backend cannot hold both its connections and weir's.
func baselineSizes() []proxy {
	small := baselineProxy()
	large := baselineProxy()
	small.name = "baseline-few"
	small.size.servers = smallSize
	large.name = "baseline-servers"
	large.size.servers = largeSize
	return []proxy{small, large}
}

// configurationSizes returns one weir per configuration size to compare, smallest first.
func (b *bench) configurationSizes() (list []proxy) {
	for _, p := range b.weirs() {
		for _, grown := range []struct {
			name string
			size confSize
		}{
			{"few", confSize{smallSize, smallSize, smallSize}},
			{"hosts", confSize{largeSize, smallSize, smallSize}},
			{"locations", confSize{smallSize, largeSize, smallSize}},
			{"servers", confSize{smallSize, smallSize, largeSize}},
		} {
			one := p
			one.name = p.name + "-" + grown.name
			one.size = grown.size
			list = append(list, one)
		}
	}
	return list
}

// writeSized writes the servers, hosts and locations. Each server has its own keepalive connection, even if several
// share an address.
func writeSized(b *strings.Builder, s setup) {
	b.WriteString("    upstream sized {\n        keepalive 11000;\n        keepalive_requests 1000000000;\n")
	for i := range s.size.servers {
		fmt.Fprintf(b, "        server %s;\n", poolServerAddr(s, i/serversPerPool%largeConfPools, i%serversPerPool))
	}
	b.WriteString("    }\n    server {\n" + nginxListen(s) + "        server_name shop0.example.org;\n")
	for i := range s.size.locations {
		fmt.Fprintf(b, "        location /area%d/ { proxy_pass http://sized/; }\n", i)
	}
	b.WriteString("    }\n")
	for i := 1; i < s.size.hosts; i++ {
		fmt.Fprintf(b, "    server { listen 127.0.0.1:%d; server_name shop%d.example.org; location / { proxy_pass http://sized; } }\n", s.port, i)
	}
}
