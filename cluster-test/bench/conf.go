package main

import (
	"fmt"
	"strings"

	"github.com/weir-lb/weir/internal/testing/program"
)

// backendConf configures the backend nginx, which responds on two ports as cheaply as possible.
func backendConf(dir string, ports [2]int) string {
	return program.KeepRoot() + fmt.Sprintf(`worker_processes 1;
pid %[1]s/backend.pid;
error_log %[1]s/error.log warn;
events { worker_connections 12000; }
http {
    access_log off;
    keepalive_requests 1000000000;
    keepalive_timeout 1h;
    sendfile on;
    tcp_nopush on;
    server {
        listen 127.0.0.1:%[2]d backlog=4096;
        listen 127.0.0.1:%[3]d backlog=4096;
%[5]s        default_type application/octet-stream;
        location / { %[4]s }
        location = /100k { root %[1]s; }
        location = /10m { root %[1]s; }
        location = /30k { root %[1]s; default_type text/html; }
    }
}
`, dir, ports[0], ports[1], return1K, poolListens(ports[1]))
}

// return1K is a directive that responds with 1 KB.
var return1K = `return 200 "` + strings.Repeat("0123456789abcdef", 64) + `";`

// nginxConf is weirConf plus temporary directories, because an ordinary user cannot write to nginx's default ones.
func nginxConf(s setup) string {
	s.healthChecks = false
	s.clustered = false
	s.sync = false
	if s.relayed {
		return "load_module /usr/lib/nginx/modules/ngx_stream_module.so;\n" + weirConf(s)
	}
	return withTempPaths(weirConf(s), s.dir)
}

// withTempPaths adds nginx's temporary directories, below dir, to the http block of conf.
func withTempPaths(conf, dir string) string {
	tempPaths := "http {\n"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		tempPaths += fmt.Sprintf("    %s_temp_path %s/%[1]s;\n", kind, dir)
	}
	return strings.Replace(conf, "http {\n", tempPaths, 1)
}

// weirConf returns a configuration that both nginx and weir accept.
func weirConf(s setup) string {
	if s.relayed {
		return relayConf(s)
	}
	var b strings.Builder
	b.WriteString(program.KeepRoot())
	fmt.Fprintf(&b, `worker_processes %[2]d;
pid %[1]s/proxy.pid;
error_log %[1]s/logs/error.log warn;
events { worker_connections %[3]d; }
`, s.dir, max(s.workers, 1), max(2*s.conns+2000, 12000))
	if s.clustered {
		b.WriteString(clusterConf(s))
	}
	if s.balancedPorts != nil {
		return b.String() + balanceHTTPBlock(s)
	}
	if s.untuned {
		return b.String() + untunedHTTPBlock(s)
	}
	b.WriteString("http {\n")
	switch {
	case s.realistic || s.largeConf:
		fmt.Fprintf(&b, `    log_format site '$remote_addr - $remote_user [$time_local] "$request" $status $body_bytes_sent '
                    '"$http_referer" "$http_user_agent" $request_time $upstream_addr $upstream_response_time';
    access_log %s/logs/access.log site buffer=64k flush=1s;
`, s.dir)
	case s.logged:
		fmt.Fprintf(&b, "    access_log %s/logs/access.log;\n", s.dir)
	default:
		b.WriteString("    access_log off;\n")
	}
	if s.full {
		sync := ""
		if s.sync {
			sync = " sync"
		}
		fmt.Fprintf(&b, limits, sync)
	}
	fmt.Fprintf(&b, `    keepalive_requests 1000000000;
    keepalive_timeout 1h;
    upstream backends {
        server 127.0.0.1:%d;
        server 127.0.0.1:%d;
        keepalive 512;
        keepalive_requests 1000000000;
%s    }
    proxy_http_version 1.1;
    proxy_buffer_size 64k;
    proxy_buffers 8 64k;
    proxy_busy_buffers_size 128k;
    proxy_set_header Connection "";
    proxy_set_header Host $host;
    proxy_set_header X-Real-IP $remote_addr;
    proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
`, s.backends[0], s.backends[1], s.extras().group)
	if s.cached {
		b.WriteString(cacheConf(s))
	}
	if s.gzip > 0 {
		fmt.Fprintf(&b, "    gzip on;\n    gzip_comp_level %d;\n", s.gzip)
	}
	writeServers(&b, s)
	b.WriteString("}\n")
	return b.String()
}

func writeServers(b *strings.Builder, s setup) {
	switch {
	case s.sites > 0:
		writeSites(b, s)
	case s.largeConf:
		writeLargeConf(b, s)
	case s.size != confSize{}:
		writeSized(b, s)
	case s.varyLogin:
		b.WriteString(loginServer(s))
	case s.realistic:
		writeRealisticServers(b, s)
	case s.site != plainProxy:
		b.WriteString(siteServer(s))
	case s.fastcgi:
		b.WriteString(fastcgiServer(s))
	case s.noUpstream:
		b.WriteString("    server {\n" + nginxListen(s) + "        location / { " + return1K + " }\n    }\n")
	default:
		b.WriteString("    server {\n" + nginxListen(s) + "        location / { proxy_pass http://backends; }\n    }\n")
	}
}

// untunedHTTPBlock returns what a user writes for a proxy with keepalive connections. All limits and buffer sizes have their defaults.
func untunedHTTPBlock(s setup) string {
	return fmt.Sprintf(`http {
    access_log off;
    upstream backends {
        server 127.0.0.1:%d;
        server 127.0.0.1:%d;
        keepalive 512;
    }
    server {
%s        location / {
            proxy_pass http://backends;
            proxy_http_version 1.1;
            proxy_set_header Connection "";
        }
    }
}
`, s.backends[0], s.backends[1], nginxListen(s))
}

// cacheConf enables the cache, with nginx's fastest settings.
func cacheConf(s setup) string {
	prefix := "proxy"
	if s.fastcgi {
		prefix = "fastcgi"
	}
	return fmt.Sprintf(`    sendfile on;
    tcp_nopush on;
    open_file_cache max=1000 inactive=1h;
    open_file_cache_valid 1h;
    %[1]s_cache_path %[2]s/cache levels=1:2 keys_zone=bench:10m;
    %[1]s_cache bench;
    %[1]s_cache_valid 1h;
`, prefix, s.dir)
}

// relayConf configures TCP or UDP proxying.
func relayConf(s setup) string {
	servers := s.backends
	listen := "backlog=4096"
	if s.udp {
		servers = s.echoPorts
		listen = "udp"
	}
	return program.KeepRoot() + fmt.Sprintf(`worker_processes 1;
pid %[1]s/proxy.pid;
error_log %[1]s/logs/error.log warn;
events { worker_connections 12000; }
stream {
    upstream backends {
        server 127.0.0.1:%[2]d;
        server 127.0.0.1:%[3]d;
    }
    server {
        listen 127.0.0.1:%[4]d %[5]s;
        proxy_pass backends;
    }
}
`, s.dir, servers[0], servers[1], s.port, listen)
}

func nginxListen(s setup) string {
	if s.key == plain {
		return fmt.Sprintf("        listen 127.0.0.1:%d backlog=4096;\n", s.port)
	}
	resume := "ssl_session_cache shared:bench:10m;"
	if !s.resume {
		resume = "ssl_session_cache off;\n        ssl_session_tickets off;"
	}
	h2 := ""
	if s.h2 {
		h2 = " http2" // nginx 1.22 has no http2 directive
	}
	if s.h3 {
		resume += fmt.Sprintf("\n        listen 127.0.0.1:%d quic;", s.port)
	}
	return fmt.Sprintf(`        listen 127.0.0.1:%d ssl%s backlog=4096;
        ssl_certificate %s/%s.crt;
        ssl_certificate_key %[3]s/%[4]s.key;
        ssl_protocols TLSv1.2 TLSv1.3;
        %s
`, s.port, h2, s.ssl, s.key, resume)
}

// writeRealisticServers writes 20 virtual servers. The requested one matches by wildcard and has 50 prefix and regex
// locations with request and response header rules.
func writeRealisticServers(b *strings.Builder, s setup) {
	listen := nginxListen(s)
	for i := range 19 {
		fmt.Fprintf(b, "    server {\n%s        server_name site%d.example www.site%[2]d.example;\n"+
			"        location / { proxy_pass http://backends; }\n    }\n", listen, i)
		listen = strings.Replace(listen, " backlog=4096", "", 1) // socket options may appear only once
	}
	fmt.Fprintf(b, "    server {\n%s        server_name *.example.org;\n%s", listen, s.extras().server)
	for i := range 40 {
		fmt.Fprintf(b, `        location /area%d/ {
            proxy_pass http://backends/;
            proxy_set_header Connection "";
            proxy_set_header Host $host;
            proxy_set_header X-Real-IP $remote_addr;
            proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
            proxy_set_header X-Forwarded-Proto $scheme;
            proxy_set_header X-Request-ID $request_id;
            proxy_set_header X-Area %[1]d;
            proxy_hide_header X-Powered-By;
            proxy_read_timeout 30s;
            add_header X-Content-Type-Options nosniff;
            add_header X-Frame-Options SAMEORIGIN;
            add_header Strict-Transport-Security "max-age=31536000";
        }
`, i)
	}
	for i := range 9 {
		fmt.Fprintf(b, "        location ~ \\.kind%d$ { proxy_pass http://backends; }\n", i)
	}
	fmt.Fprintf(b, "        location / { proxy_pass http://backends; %s}\n    }\n", s.extras().location)
}

func haproxyConf(s setup) string {
	if s.largeConf {
		return haproxyLargeConf(s)
	}
	if s.balancedPorts != nil {
		return haproxyBalanceConf(s)
	}
	if s.site == webSockets {
		s.backends = [2]int{s.appPort, s.appPort}
	}
	bind := fmt.Sprintf("bind 127.0.0.1:%d backlog 4096", s.port)
	tls := ""
	if s.key != plain {
		bind += fmt.Sprintf(" ssl crt %s/%s.pem", s.ssl, s.key)
		if s.h2 {
			bind += " alpn h2,http/1.1"
		}
		if !s.resume {
			bind += " no-tls-tickets"
			tls = "    tune.ssl.cachesize 0\n"
		}
	}
	mode := "http\n    option forwardfor\n    http-reuse always"
	if s.relayed {
		mode = "tcp"
	}
	return fmt.Sprintf(`global
    nbthread %d
%sdefaults
    mode %s
    timeout connect 60s
    timeout client 1h
    timeout server 1h
frontend in
    %s
    default_backend backends
backend backends
    balance roundrobin
    server a 127.0.0.1:%d
    server b 127.0.0.1:%d
`, max(s.workers, 1), tls, mode, bind, s.backends[0], s.backends[1])
}

func caddyConf(s setup) string {
	site := fmt.Sprintf("http://127.0.0.1:%d", s.port)
	tls := ""
	if s.key != plain {
		site = fmt.Sprintf("https://127.0.0.1:%d", s.port)
		tls = fmt.Sprintf("    tls %s/%s.crt %[1]s/%[2]s.key\n", s.ssl, s.key)
	}
	return fmt.Sprintf(`{
    admin off
    auto_https off
}
%s {
    bind 127.0.0.1
%s    reverse_proxy 127.0.0.1:%d 127.0.0.1:%d {
        lb_policy round_robin
        transport http {
            keepalive_idle_conns 1024
            keepalive_idle_conns_per_host 512
        }
    }
}
`, site, tls, s.backends[0], s.backends[1])
}
