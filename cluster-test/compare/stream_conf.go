package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
)

const streamModule = "/usr/lib/nginx/modules/ngx_stream_module.so"

// streamServer is what a client has to know about a generated stream server.
type streamServer struct {
	index         int // selects the port
	udp           bool
	tls           bool // TLS termination
	preread       bool // TLS passthrough with ssl_preread
	proxyProtocol bool
	returns       bool // it has `return` and reads nothing
	datagrams     int  // proxy_requests
}

// streamCase is a stream configuration and the sessions that run against it in order.
type streamCase struct {
	conf     *block
	removed  map[*block]bool
	sessions []*session
}

const (
	streamServers  = 4
	streamSessions = 16
)

// The log formats omit times and client ports. The format for TLS passthrough also omits sizes, which vary with the
// signature.
const (
	streamLogFields = "$realip_remote_addr|$protocol|$status|$ssl_protocol|$ssl_preread_protocol|$remote_addr|$server_port|$upstream_addr|" +
		"$limit_conn_status|$zone|$split|$proxy_protocol_addr|$ssl_server_name|$ssl_alpn_protocol|$ssl_preread_server_name|$ssl_preread_alpn_protocols"
	streamLogSizes = "|$bytes_received|$bytes_sent|$upstream_bytes_sent|$upstream_bytes_received"
)

// Positions of fields in a log line.
const logStatus, logSSLProtocol, logPrereadProtocol, logBytesReceived = 2, 3, 4, 16

// newStreamCase generates the case for a seed. In its text, BACKEND0 to BACKEND2 are the backends, REFUSING is an
// address that refuses connections, LISTEN0 and up are the proxy's addresses, and SESSIONLOG is the access log.
func newStreamCase(number uint64) streamCase {
	r := rand.New(rand.NewPCG(number, 2))
	stream := &block{text: "stream", isBlock: true, fixed: true, children: fixed(
		"log_format brief '"+streamLogFields+"';", "log_format sizes '"+streamLogFields+streamLogSizes+"';",
		"ssl_certificate CERT;", "ssl_certificate_key KEY;", "ssl_protocols TLSv1.2 TLSv1.3;",
		"limit_conn_zone $server_port zone=port:64k;", "limit_conn_zone $zone zone=zone:64k;", "limit_conn_zone $key zone=key:64k;",
		"geo $zone { default other; 127.0.1.0/30 low; 127.0.1.8/29 high; 192.0.2.0/24 far; }",
		"split_clients ${remote_addr}x $split { 40% one; 30% BACKEND1; * two; }",
		"map $ssl_preread_server_name$ssl_server_name $named { hostnames; default one; a.test two; *.b.test BACKEND2; ~^c BACKEND0; }",
	)}
	stream.children = append(stream.children, newStreamUpstream(r, "one", true), newStreamUpstream(r, "two", true), newStreamUpstream(r, "datagrams", false))
	stream.children = append(stream.children, optional(r, 8, streamSamples()...)...)
	var servers []*streamServer
	for i := range streamServers {
		s, b := newStreamServer(r, i)
		servers = append(servers, s)
		stream.children = append(stream.children, b)
	}
	// These listeners come last and serve as a readiness probe that does not affect the other servers' state.
	stream.children = append(stream.children, fixed("server { listen PLAIN; listen SECURE; set $key ''; limit_conn key 1; return ''; }")...)
	c := streamCase{conf: &block{isBlock: true, children: append(fixed("events {}"), stream)}, removed: map[*block]bool{}}
	for i := range streamSessions {
		c.sessions = append(c.sessions, newSession(r, i, pick(r, servers)))
	}
	return c
}

// streamSamples returns directives for the stream block and its servers, in groups of alternatives.
func streamSamples() [][]string {
	return [][]string{
		{"deny 127.0.1.0/30;", "allow 127.0.1.0/29; allow 192.0.2.0/24; deny all;", "deny 192.0.2.0/25;", "allow all;"},
		{"limit_conn port 1;", "limit_conn port 2; limit_conn zone 1;", "limit_conn zone 2;", "limit_conn key 1;"},
		{"limit_conn_dry_run on;", "limit_conn_dry_run off;"},
		{"set_real_ip_from 127.0.0.0/8;", "set_real_ip_from 127.0.1.0/29;"},
		{"proxy_protocol on;", "proxy_protocol off;"},
		{"proxy_half_close on;", "proxy_half_close off;"},
		{"proxy_next_upstream on;", "proxy_next_upstream off;"},
		{"proxy_next_upstream_tries 1;", "proxy_next_upstream_tries 2;"},
		{"proxy_bind 127.0.2.1;", "proxy_bind $realip_remote_addr;", "proxy_bind off;"},
		{"proxy_upload_rate 50m;", "proxy_download_rate 50m;"},
		{"proxy_socket_keepalive on;", "proxy_buffer_size 4k;", "tcp_nodelay on;"},
		{"ssl_alpn one two;", "ssl_alpn three;"},
	}
}

// optional picks a line from each group with probability 1/n.
func optional(r *rand.Rand, n int, groups ...[]string) (list []*block) {
	for _, lines := range groups {
		if r.IntN(n) == 0 {
			list = append(list, &block{text: pick(r, lines)})
		}
	}
	return list
}

// newStreamUpstream generates an upstream. Only a TCP upstream may have a failing server, because for UDP weir tries
// the next server and nginx does not.
func newStreamUpstream(r *rand.Rand, name string, tcp bool) *block {
	method := pick(r, []string{"", "", "least_conn;", "hash $remote_addr;", "hash $remote_addr consistent;", "hash $zone$server_port;"})
	b := &block{text: "upstream " + name, isBlock: true, fixed: true}
	if method != "" {
		b.children = append(b.children, &block{text: method})
	}
	addrs := []string{"BACKEND0", "BACKEND1", "BACKEND2"}
	if tcp && r.IntN(2) == 0 {
		addrs = append(addrs, "REFUSING")
	}
	r.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
	for i, addr := range addrs {
		params := []string{"", "", " weight=2", " weight=5", " max_conns=1", " max_fails=0", " max_fails=2", " down"}
		if i > 0 && !strings.HasPrefix(method, "hash") {
			params = append(params, " backup")
		}
		b.children = append(b.children, &block{text: "server " + addr + " fail_timeout=1h" + pick(r, params) + ";", fixed: i == 0})
	}
	return b
}

func newStreamServer(r *rand.Rand, index int) (*streamServer, *block) {
	s := &streamServer{index: index, returns: r.IntN(6) == 0, datagrams: 1}
	listen := fmt.Sprint("listen LISTEN", index)
	format := "sizes"
	var skeleton []string
	var extra []*block
	switch r.IntN(5) {
	case 0:
		s.udp = true
		listen = listen + " udp"
		if !s.returns {
			s.datagrams += r.IntN(3)
		}
		skeleton = append(skeleton, "proxy_responses 1;", fmt.Sprintf("proxy_requests %d;", s.datagrams))
	case 1:
		s.tls = true
		listen = listen + " ssl"
	case 2:
		s.preread = true
		s.returns = false
		format = "brief"
		skeleton = append(skeleton, "ssl_preread on;")
	}
	s.proxyProtocol = !s.udp && r.IntN(3) == 0
	if s.proxyProtocol {
		listen += " proxy_protocol"
	}
	switch {
	case s.returns:
		skeleton = append(skeleton, `return "$protocol $remote_addr $zone $key $ssl_server_name $proxy_protocol_port\n";`)
	case s.udp:
		skeleton = append(skeleton, "proxy_pass "+pick(r, []string{"datagrams", "datagrams", "BACKEND0"})+";")
	default:
		skeleton = append(skeleton, "proxy_pass "+pick(r, []string{"one", "one", "two", "two", "$named", "$split", "BACKEND0", "REFUSING"})+";")
		if !s.preread {
			extra = optional(r, 3, []string{
				"proxy_ssl on;", "proxy_ssl on; proxy_ssl_server_name on;", "proxy_ssl on; proxy_ssl_server_name on; proxy_ssl_name $zone.test;",
			})
		}
	}
	b := &block{text: "server", isBlock: true, fixed: true, children: fixed(append(skeleton, listen+";", "access_log SESSIONLOG "+format+";")...)}
	b.children = append(append(b.children, extra...), optional(r, 2, []string{"set $key $server_port;", "set $key $zone;"})...)
	b.children = append(b.children, optional(r, 4, streamSamples()...)...)
	return s, b
}

// loadStreamModule returns nginx's load_module line for the stream module, or "" if it is built in.
func loadStreamModule() string {
	if _, err := os.Stat(streamModule); err != nil {
		return ""
	}
	return "load_module " + streamModule + "; "
}
