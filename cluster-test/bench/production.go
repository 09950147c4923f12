package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// productionCases returns the cases that resemble production traffic more than a few saturated connections do.
func productionCases() []benchCase {
	const ms = time.Millisecond
	return []benchCase{
		{
			name:        "burst-2k",
			description: "2,000 connections that each send 4 requests/s, all at the same moment",
			load:        bursts,
			conns:       2000,
			thinkTime:   250 * ms,
			path:        "/1k",
			allProxies:  true,
		},
		{
			name:        "burst-2-workers",
			description: "as burst-2k, with two workers that share the CPUs with the load",
			load:        bursts,
			conns:       2000,
			thinkTime:   250 * ms,
			workers:     2,
			path:        "/1k",
		},
		{
			name:        "idle-20k",
			description: "20,000 connections with a request every 10 s on average; the backend takes 20 ms",
			load:        population,
			conns:       20_000,
			thinkTime:   10_000 * ms,
			site:        slowBackend,
			path:        "/1k",
		},
		{
			name:        "idle-20k-h2",
			description: "the same by HTTP/2 over TLS",
			load:        population,
			conns:       20_000,
			thinkTime:   10_000 * ms,
			site:        slowBackend,
			streams:     1,
			key:         ecdsa,
			path:        "/1k",
		},
		{
			name:        "websockets",
			description: "10,000 WebSockets with a small message every 2 s on average",
			load:        population,
			conns:       10_000,
			thinkTime:   2000 * ms,
			site:        webSockets,
			path:        "/1k",
		},
		{
			name:        "websockets-tls",
			description: "4,000 WebSockets over TLS with a small message every second on average",
			goals:       costGoal(1),
			load:        population,
			conns:       4000,
			thinkTime:   1000 * ms,
			site:        webSockets,
			key:         ecdsa,
			path:        "/1k",
			allProxies:  true,
		},
		{
			name:        "idle-websockets-tls",
			description: "4,000 idle WebSockets over TLS, after one message each",
			goals:       costGoal(0.5),
			load:        idle,
			conns:       4000,
			site:        webSockets,
			key:         ecdsa,
			path:        "/1k",
			allProxies:  true,
		},
		{name: "try-files", description: "1 KB GET through try_files that ends at the proxy, 64 connections", conns: 64, site: tryFiles, path: "/1k"},
		{name: "static-1k", description: "1 KB static file, 64 connections", conns: 64, site: staticFiles, path: "/assets/1k"},
		{name: "static-cached", description: "the same with open_file_cache", conns: 64, site: cachedFiles, path: "/assets/1k"},
		{
			name:        "php-site",
			description: "one FastCGI page for every four static files of 1 KB and 30 KB, 64 connections",
			conns:       64,
			site:        phpSite,
			fastcgi:     true,
			path:        "/1k",
		},
		{
			name:        "h2-2-workers",
			description: "as h2-1k, with two workers that share the CPUs with the load",
			conns:       16,
			streams:     32,
			key:         ecdsa,
			workers:     2,
			path:        "/1k",
			allProxies:  true,
		},
		{
			name:        "steady-2-workers",
			description: "as steady-4k, with two workers that share the CPUs with the load",
			load:        steady,
			rate:        4000,
			conns:       32,
			workers:     2,
			path:        "/1k",
		},
	}
}

// siteKind selects the locations of a production case.
type siteKind int

const (
	plainProxy siteKind = iota
	slowBackend
	webSockets
	tryFiles
	staticFiles
	cachedFiles
	phpSite
)

// phpSiteScript makes wrk request a page and its assets in turn.
const phpSiteScript = `local requests, i = {}, 0
function init()
  for n, path in ipairs({"/blog/hello", "/assets/1k", "/assets/30k", "/assets/1k", "/assets/1k"}) do requests[n] = wrk.format("GET", path) end
end
function request()
  i = i % #requests + 1
  return requests[i]
end
`

// siteServer returns the server block for s.site.
func siteServer(s setup) string {
	root := "root " + filepath.Join(filepath.Dir(s.dir), "www") + "; sendfile on; tcp_nopush on;\n"
	if s.site == phpSite {
		return root + strings.Replace(fastcgiServer(s), "location / {",
			"location / { try_files $uri $uri/ /index.php?$args; }\n        location ~ \\.php$ {", 1)
	}
	app := fmt.Sprintf("upstream app { server 127.0.0.1:%d; keepalive 512; keepalive_requests 1000000000; }\n", s.appPort)
	before := root
	locations := ""
	switch s.site {
	case slowBackend:
		before = app
		locations = "location / { proxy_pass http://app; }"
	case webSockets:
		before = app
		locations = `location / { proxy_pass http://app; proxy_read_timeout 1h; proxy_buffer_size 4k; ` +
			`proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade; }`
	case tryFiles:
		locations = "location / { try_files $uri $uri/ @app; } location @app { proxy_pass http://backends; }"
	case cachedFiles:
		locations = "open_file_cache max=1000 inactive=1h; open_file_cache_valid 1h;"
	}
	return before + "    server {\n" + nginxListen(s) + "        " + locations + "\n    }\n"
}

// startApp writes the static files and starts "bench app". Call stop to stop it.
func (b *bench) startApp(ctx context.Context) (stop func(), err error) {
	assets := filepath.Join(b.dir, "www", "assets")
	if err := os.MkdirAll(assets, 0o755); err != nil {
		return nil, err
	}
	for name, size := range map[string]int{"1k": 1 << 10, "30k": 30 << 10} {
		if err := os.WriteFile(filepath.Join(assets, name), bytes.Repeat([]byte("x"), size), 0o644); err != nil {
			return nil, err
		}
	}
	return b.startServers(ctx, "app", &b.base.appPort)
}

var response1K = "HTTP/1.1 200 OK\r\nContent-Length: 1024\r\n\r\n" + strings.Repeat("x", 1024)

// appDelay is how long "bench app" takes to respond.
const appDelay = 20 * time.Millisecond

// appMain implements "bench app ADDRESS": a slow HTTP backend that also echoes WebSocket frames.
func appMain(ctx context.Context, addrs []string) error {
	response := []byte(response1K)
	return serveAll(ctx, addrs, func(conn net.Conn) {
		defer conn.Close()
		r := bufio.NewReaderSize(conn, 512)
		for upgrade := false; ; {
			line, err := r.ReadSlice('\n')
			switch {
			case err != nil:
				return
			case len(line) > 2:
				upgrade = upgrade || bytes.HasSuffix(line, []byte(": websocket\r\n")) // HAProxy sends names in lower case
			case upgrade:
				io.WriteString(conn, webSocketResponse)
				for frame := make([]byte, len(webSocketMessage)); err == nil; {
					_, err = io.ReadFull(r, frame)
					if err == nil {
						_, err = conn.Write(frame)
					}
				}
				return
			default:
				time.Sleep(appDelay)
				conn.Write(response)
			}
		}
	})
}
