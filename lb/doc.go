// Package lb is weir's data plane: it takes a configuration, listens, and load-balances requests. It does not depend on
// the cluster packages.
//
// It has three layers. This package starts, reloads and stops the balancer: it compiles a configuration, preserves
// upstream state across reloads, and is the API through which a cluster reads and updates that state. Package site
// holds the compiled, immutable configuration. Package httpserver serves clients with it, over the protocol-independent
// connections of package client.
//
// # The request path
//
// One goroutine serves a connection at a time. A new one takes over after a TLS handshake, and a connection that has
// been idle for a second has none (client/park.go); httpserver/serve.go has this life cycle. A request runs through the
// steps below on that goroutine. A second goroutine is used only to send a large body upstream (proxy/upload.go) or to a
// slow client (proxy/spool.go). proxy/lifecycle.go has the rule for how they end together.
//
//	 1  accept     listen/accept.go accepts the connection, and listen/deferral.go briefly waits for its first
//	               bytes. A goroutine from worker/pool.go runs serve in httpserver/serve.go
//	 2  handshake  the PROXY header (listen/proxyproto.go), then TLS in client/conn.go, with the server that
//	               httpserver/tls.go selects by SNI
//	 3  parse      readInput and serveBufferedRequests in httpserver/serve.go. http1/read_request.go parses the
//	               headers within the limits of site/headerlimits.go, and http1/framing.go determines the body
//	               framing. 400, 414, 501 and 505 end here
//	 4  host       handle in httpserver/phases.go; route/host.go selects the virtual server
//	 5  route      route/rewrite.go, then route/location.go, repeated for each changed path, at most ten times.
//	               413 ends here
//	 6  access     access/realip.go, limit/requests.go, limit/connections.go, then access/satisfy.go
//	 7  content    static/tryfiles.go, then one of proxy/handler.go, static/files.go and stub.go. lb/location.go
//	               builds a location's handler list for steps 6 and 7, and runHandlers in httpserver/phases.go
//	               calls them
//	 8  pick       Fetch in proxy/fetch.go buffers the request body (proxy/body.go, request/bodybuffer.go). Run
//	               in connpool/attempts.go, the retry loop of steps 8 to 10, calls Pick, which gets a peer from
//	               upstream/pool.go
//	 9  connect    attempt in proxy/attempt.go calls acquire in proxy/protocol.go, which reuses a keepalive
//	               connection (proxy/reuse.go), dials a new one (connpool/dial.go), or shares an HTTP/2
//	               connection (connpool/http2.go)
//	10  send       send and readHeader in proxy/http1.go, or in the protocol that proxy/kind.go selects, such as
//	               FastCGI, over connpool/conn.go; proxy/retry.go decides whether to retry
//	11  respond    copyBody in proxy/deliver.go reads body chunks from proxy/incoming.go, and proxy/forward.go
//	               passes them to httpserver/http1_response.go, which formats the headers with
//	               http1/write_header.go. static/response.go writes there too. Both go through the filters
//	               listed in filter/filter.go. httpserver/errorpage.go turns a bare status into a response,
//	               which may lead back to step 5
//	12  log        finish in httpserver/serve.go handles any unread request body, logRequest in
//	               httpserver/phases.go counts it (stats/stats.go) and writes to accesslog/log.go, and the
//	               generation is released. Every request that was read gets here
//
// httpserver/http1_wait.go then sets up the wait for the next request. Along the way, subrequests may fetch other
// paths, for authorization or for a part of the response (httpserver/subrequest.go). They run step 5, then continue
// from step 7.
//
// The main types:
//
//	httpserver/conn.go      the client connection, on top of client/conn.go, which knows no HTTP
//	httpserver/exchange.go  one request and its response, in any protocol; httpserver/http1_exchange.go
//	                        wraps it with the buffers. An idle connection has none
//	request/request.go      the handlers' view of an exchange
//	proxy/fetch.go          the upstream side of a request, across all attempts
//	connpool/conn.go        the upstream connection
//
// # Socket I/O
//
// Client and upstream connections are both a wire.Stream, with or without TLS. The read and write system calls are in
// wire/raw.go.
//
//	client request           Serve in wire/read.go calls back when data has arrived
//	upstream round trip      RoundTrip in wire/read.go
//	response                 httpserver/http1_response.go buffers up to 16 KB
//	end of the response      Write in wire/write.go, which blocks on a slow client
//	over 16 KB, or a slow    TryWrite in wire/write.go, which does not block; what the client
//	upstream                 does not take goes to proxy/spool.go
//	32 KB or more known to   wire/splice.go instead, if splice in proxy/incoming.go finds
//	remain                   that nothing needs to inspect the bytes
//
// A read has a deadline and, before that, a slow-read callback, after which it keeps waiting (wire/deadline.go). In
// that callback an idle connection is parked, and a request with a slow upstream flushes its output and starts watching
// for a client disconnect (proxy/slowupstream.go).
//
// # The read callback and the blocking path
//
// A request that has arrived completely is served inside the callback of Serve, which lasts as long as the connection
// and avoids a wasted read (package wire explains why that is cheap). The callback owns the read side, so a request
// whose body is incomplete, or that may switch protocols, takes the blocking path: the callback returns, the same
// goroutine serves the request with ordinary reads, and a new callback starts.
//
// After a protocol switch, as for a WebSocket, the handler returns and an event loop relays the connection, with or without
// TLS. A new goroutine runs step 12 when it has ended (httpserver/http1_tunnel.go). The frame boundaries of a WebSocket's
// server are tracked, so that websocket.go can have it closed between two frames; see package internal/websocket.
//
// # HTTP/2
//
// A connection that negotiates HTTP/2, or starts with its preface, continues in httpserver/http2_conn.go. Its goroutine
// reads frames (see package http2), and each stream becomes a request on a goroutine from multiplex/worker.go.
// httpserver/stream_exchange.go is the counterpart of httpserver/http1_exchange.go and httpserver/http1_response.go;
// steps 4 to 10 are the same. Nothing is spliced, and responses are not written individually: http2/server_write.go
// appends their frames to the connection's output buffer, http2/output.go. A single TryWrite flushes it for all streams
// when one of them has to wait or has ended, which is after its access log line is written.
//
// # HTTP/3
//
// Package quicserver accepts QUIC connections, with the settings of quic.go and httpserver/quic_tls.go, and
// httpserver/http3_conn.go serves them with package http3. A request runs on the same worker pool and in the same
// httpserver/stream_exchange.go as for HTTP/2, and package multiplex validates the headers of both. Its goroutine reads
// and writes its own QUIC stream; packets are sent and received by the goroutines of quic-go.
//
// # Under load
//
// These optimizations change timing, never what a client receives. Each sits behind a single call and documents its
// gain; skip them on a first reading.
//
//	listen/burst.go     the kernel defers new connections instead of listen/deferral.go
//	accesslog/batch.go  concurrent log lines share one write
//	yield/slots.go      pending network I/O runs before an HTTP/2 connection's next 32
//	                    requests, and before the next RSA signature
//	yield/pacer.go      in a cluster, client work waits while heartbeats may be queued behind it
//
// When file descriptors run low, listen/headroom.go has client/shed.go close idle connections, or client/slow.go those
// whose clients keep requests waiting (wire/waitmeter.go). The same happens when QUIC connections use up their budget
// (client/quicbudget.go), and to slow clients when memory runs low (memory.go). client/trim.go
// collects garbage during a burst of handshakes, and releases the memory that it leaves.
//
// # TCP and UDP sessions
//
// A port in the stream block has sessions instead of requests: bytes are relayed between client and upstream without
// being parsed. Package stream serves them (see stream/doc.go) with the same upstreams, limits, access rules,
// variables, certificates and logs as requests; stream.go compiles the block. A TCP session without a rate limit
// has no goroutine: one event loop per CPU relays all of them (wire/relay.go).
//
// # Generations and upstreams
//
// compile.go turns a configuration into a generation, with the helpers in compiler.go and one file per feature.
// Everything that can fail does so there, while the old generation keeps serving; activating the new one swaps a single
// pointer. Each request acquires the current generation and releases it when done, so a generation ends, and closes its
// logs, with its last request. An upgraded connection releases its generation when the tunnel starts. Idle connections
// hold none: httpserver/conn.go looks up their address in the generation of their next request, and a connection whose
// address was removed is woken and closed. A long request keeps only its own route in memory (httpserver/narrow.go).
//
// A reload compiles everything again, so it must be cheap for thousands of sites. Blocks that share their settings in the
// configuration share the compiled form (site/settings.go, proxy/shared.go, inherited.go), and so do equal templates and
// regular expressions. Only the pools of unchanged upstreams and the parsed key pairs are taken from the active generation.
//
// State that survives a reload belongs to the named upstream (upstream.go): peer counters, runtime knowledge about the
// peers, and idle connections. Destinations that are known only at request time, from variables in proxy_pass, keep
// theirs in ondemand.go.
//
// Periodic work follows activity, not the size of the configuration. Whatever needs attention adds itself to a list of package
// worklist: a series with new counts (stats.go), a pool with idle connections (connpool/sweeper.go), an upstream that may have an
// unavailable server (upstream/degraded.go), and a retry budget in use. Counters are allocated with the first request.
//
// State that survives a binary upgrade is passed to the new process by handover.go; each zone has a Save and a Load
// method.
//
// For sticky sessions, proxy/sticky.go takes the client's sticky ID from the request before step 8, and
// sticky/policy.go finds the server that it names. Package sticky also has the cookie keys and the table of learned
// sessions.
//
// During a canary release, proxy/release.go moves a request to its side before step 8; see release.go and package
// canary.
//
// auth_oidc is one of the checks of step 6; package oidc also serves its callback and logouts as locations.
//
// trace.go keeps the traces of "weir requests". Code that blocks a request calls BeginWait (request/wait.go), and code that refuses one
// names its directive (request/refusal.go).
//
// Package outcome defines what an error is. proxy/outcome.go classifies each attempt when it ends, and Request.Outcome the request.
//
// Package otel traces requests and upstream attempts through the hooks of request/observer.go.
//
// explain.go runs a hypothetical request through the same path, up to the pick, and reports each step.
// httpserver/explain.go logs the same for real requests when the error log is at level debug.
package lb
