package main

import (
	"fmt"
	"strings"
)

// size is how many of each a configuration has. Requests ask for one location of one host, and go to all servers in turn.
type size struct{ hosts, locations, servers int }

// What is compared: ten of a kind, and ten thousand.
const few, many = 10, 10_000

// floorSizes is configurationSizes for the floor, which knows of servers only. The backend would not take its connections and weir's.
func floorSizes() []proxy {
	small, large := floorProxy(), floorProxy()
	small.name, small.size.servers = "floor-few", few
	large.name, large.size.servers = "floor-servers", many
	return []proxy{small, large}
}

// configurationSizes puts weir with configurations of different sizes in the place of proxies, the smallest first.
func (b *bench) configurationSizes() (list []proxy) {
	for _, p := range b.weirs() {
		for _, grown := range []struct {
			name string
			size size
		}{{"few", size{few, few, few}}, {"hosts", size{many, few, few}}, {"locations", size{few, many, few}}, {"servers", size{few, few, many}}} {
			one := p
			one.name, one.size = p.name+"-"+grown.name, grown.size
			list = append(list, one)
		}
	}
	return list
}

// writeSized writes servers, hosts and locations. Each server keeps a connection of its own, though several have one address.
func writeSized(b *strings.Builder, s setup) {
	b.WriteString("    upstream sized {\n        keepalive 11000;\n        keepalive_requests 1000000000;\n")
	for i := range s.size.servers {
		fmt.Fprintf(b, "        server %s;\n", manyAddress(s, i/manyServers%manyPools, i%manyServers))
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
