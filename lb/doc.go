// Package lb is the data plane: it takes a configuration, listens, and
// balances requests. It knows nothing of a cluster.
//
// It has three rooms. This package starts, reloads and stops: it compiles a
// configuration, keeps the upstreams over reloads, and is the door through which
// a cluster tells and hears of them. Package site is what a configuration was
// compiled to, which never changes. Package front serves clients by it, over the
// connections that package client holds, whatever is spoken on them.
//
// # The life of a request
//
// A connection is served by one goroutine, by another after a handshake, and by
// none while it has been idle for a second (client/park.go); their story is
// front/serve.go. A request walks one way, on that goroutine; another helps only to
// send a long body to the server (proxy/body.go) or to a slow client (proxy/spool.go).
//
//	 1  accept     listen/accept.go takes the connection, and listen/deferral.go holds it
//	               a while for its first bytes. A goroutine of client/worker.go runs
//	               serve in front/serve.go
//	 2  handshake  client/conn.go, with the server that front/tls.go finds for the
//	               client's name; before it the PROXY header, listen/proxyproto.go
//	 3  parse      readInput and serveInput in front/serve.go. Within site/headlimits.go,
//	               http1/read_request.go parses and http1/framing.go decides the framing.
//	               400, 414, 501, 505 end here
//	 4  host       handle in front/chain.go: route/host.go finds the virtual server
//	 5  route      there: route/rewrite.go, then route/location.go, again for
//	               each changed path, at most ten times; 413 ends here
//	 6  access     access/realip.go, limit/requests.go, limit/connections.go, then
//	               access/satisfy.go
//	 7  content    static/tryfiles.go, then one of proxy/handler.go, static/files.go,
//	               stub.go. lb/location.go makes the list of a location's handlers
//	               for steps 6 and 7, and content in front/chain.go calls them
//	 8  pick       Fetch in proxy/fetch.go takes the body in, by proxy/body.go and
//	               request/keep.go. Run in connect/attempts.go, the loop of steps
//	               8 to 10, calls its Pick, which asks upstream/pool.go
//	 9  connect    attempt in proxy/attempt.go, by reach in proxy/protocol.go: a connection
//	               that was kept, proxy/reuse.go, else connect/dial.go; with HTTP/2
//	               connect/share.go
//	10  ask        send and readHead in proxy/over_http1.go, by connect/conn.go;
//	               proxy/next.go decides on another attempt
//	11  reply      pass in proxy/deliver.go takes the body from proxy/incoming.go, piece by
//	               piece, and proxy/forward.go gives it to front/http1_out.go, which has
//	               made the head by http1/write_head.go. So does static/reply.go. Both
//	               pass the filters that filter/filter.go lists. A status without a
//	               reply becomes one in front/errorpage.go, which may lead back to 5
//	12  log        finish in front/serve.go: the rest of the body, log in front/chain.go
//	               into accesslog/log.go, and the generation is let go. Every request
//	               that was read gets here
//
// Then front/http1_wait.go prepares the wait for the next. On the way other paths
// may be asked for in the request's name, by steps 5 and 7 on: whether it may go
// in, or for a part of the reply (front/subrequest.go).
//
// Who holds what:
//
//	front/conn.go       the client's connection; beneath it client/conn.go, which knows no HTTP
//	front/exchange.go   one request and its reply, whatever protocol brought it; around it
//	                    front/http1_exchange.go, with the bytes. An idle connection has none
//	request/request.go  what handlers see of that
//	proxy/fetch.go      its way to a server and back, over all attempts
//	connect/conn.go     the connection to the server
//
// # To and from the kernel
//
// Both connections are a Stream of package wire, with or without TLS. The system
// calls that read and write are in wire/raw.go.
//
//	a client's request       Serve in wire/read.go calls back when bytes have come
//	to a server and back     RoundTrip in wire/read.go
//	a reply                  is offered to front/http1_out.go, which holds back up to 16 KB
//	its End                  Write in wire/write.go, which waits for the client
//	more than 16 KB, or the  Offer in wire/write.go, which does not; what the client leaves
//	server lets us wait      goes to proxy/spool.go
//	32 KB or more that are   wire/splice.go instead, where splice in proxy/incoming.go finds
//	known to be still due    that nobody has to see the bytes
//
// A wait for bytes has a limit, and before that a pause: a moment at which the
// waiting goroutine does something and waits on (wire/deadline.go). At its pause
// an idle connection is parked, and a request whose server is slow sends its
// client what there is, and has it watched (proxy/pause.go).
//
// # Inside and aside
//
// Requests that have arrived whole are served inside the callback of Serve, which
// lasts as long as the connection, without a useless read (package wire tells
// why that is cheap). The callback owns the reading side, so a request whose
// body is still to come, or that may leave HTTP, is served aside: the callback
// ends, the same goroutine serves the request with ordinary reads, and a new
// callback begins.
//
// # HTTP/2
//
// A connection that has agreed on HTTP/2, or begins with its preface, goes on
// in front/http2_conn.go: its goroutine reads frames (package http2 tells their
// way), and each stream becomes a request on a goroutine of http2/worker.go.
// front/http2_exchange.go is what front/http1_exchange.go and front/http1_out.go are
// for HTTP/1; steps 4 to 10 are the same. Nothing is spliced, and a reply is not
// written by itself: http2/server_write.go appends its frames to the output of
// the connection, http2/output.go. That leaves by one Offer for all streams when
// one has to wait, or has ended, which is behind its line in the log.
//
// # Under load
//
// These change when something happens, never what a client gets. Each stands
// behind one call and tells what it gains; a first walk can pass them by.
//
//	listen/rush.go      the kernel holds new connections back, in the place of listen/deferral.go
//	accesslog/batch.go  lines that come at one moment take one write
//	turns/turns.go      what the network has brought goes before the next 32 requests of a
//	                    connection of HTTP/2, and before the next signature of RSA
//
// When descriptors run out, listen/headroom.go has client/relieve.go end idle
// connections. The memory that a burst of handshakes leaves is given back by
// client/trim.go.
//
// # Sessions
//
// A port of stream has sessions instead of requests: what a client sends goes to a
// server and back unread. Package stream serves them (stream/doc.go tells their
// way) with the upstreams, limits, access rules, variables, certificates and logs
// that requests have; stream.go compiles its block. A session of plain TCP
// without a rate has no goroutine: one loop for each processor relays all of them
// (wire/relay.go).
//
// # Generations and upstreams
//
// compile.go turns a configuration into a generation: everything that can fail
// fails there, beside what serves. Starting it swaps one pointer. Each request
// takes the generation that is current and lets it go at its end, so that a
// generation ends, and closes its logs, with its last request; an upgraded
// connection lets its own go when its tunnel begins. Idle connections hold
// none: front/conn.go looks their address up anew in the generation of their next
// request, and one for which there is no place is woken to end.
//
// What outlives a generation lies with the upstream of a name (upstream.go): the
// peers' counters, what is known of them while weir runs, and
// idle connections. Addresses that only
// requests know, by variables in proxy_pass, have theirs in transient.go.
//
// What outlives the process goes to the one that takes its place by handover.go:
// each zone has a Save and a Load.
//
// explain.go lets a made-up request take the same way, up to the pick, and
// tells each step; front/explain.go says the same of real ones where the error
// log is of level debug.
package lb
