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
// front/serve.go. A request walks one way:
//
//	 1  accept     listen/accept.go takes the connection, and listen/deferral.go holds it
//	               a while for its first bytes. A goroutine of client/worker.go runs
//	               serve in front/serve.go
//	 2  handshake  client/conn.go, with the server that front/tls.go finds for the
//	               client's name; before it the PROXY header, listen/proxyproto.go
//	 3  parse      readInput in front/serve.go reads into front/http1_exchange.go. Within
//	               site/headlimits.go, http1/read_request.go parses and http1/framing.go
//	               decides the framing. 400, 414, 501, 505 end here, in front/serve.go
//	 4  host       front/chain.go: route/host.go finds the virtual server
//	 5  route      there: route/rewrite.go, then route/location.go, again for
//	               each changed path, at most ten times; 413 ends here
//	 6  access     access/realip.go, limit/requests.go, limit/connections.go, then
//	               access/satisfy.go
//	 7  content    static/tryfiles.go, then one of proxy/handler.go,
//	               static/files.go, stub.go; lb/location.go lists the handlers
//	 8  pick       proxy/fetch.go: Run in connect/attempts.go, the loop of steps 8 to 10,
//	               asks upstream/pool.go, after proxy/sticky.go has read whose client it is
//	 9  connect    proxy/protocol.go: one that was kept, proxy/reuse.go, else
//	               connect/dial.go; with HTTP/2 connect/share.go
//	10  exchange   proxy/attempt.go: proxy/over_http1.go sends and reads, by connect/conn.go;
//	               proxy/next.go decides on another attempt
//	11  reply      proxy/deliver.go and proxy/forward.go, or static/reply.go, into
//	               front/http1_out.go, which makes the head by http1/write_head.go. Both
//	               pass the filters that filter/filter.go lists. A status without a reply
//	               becomes one in front/errorpage.go, which may lead back to 5
//	12  log        finish in front/serve.go: the rest of the body, log in front/chain.go
//	               into accesslog/log.go, and the generation is let go. Every request
//	               that was read gets here
//
// Bytes reach the kernel in package wire:
//
//	a client's request       Serve in wire/read.go calls back, and ReadNow in wire/raw.go reads
//	to a server and back     Exchange in wire/read.go
//	a reply of up to 16 KB   front/http1_out.go holds it back until its End, for one Write in
//	                         wire/write.go, which waits for the client
//	more than that           Offer in wire/write.go; what the client leaves goes to proxy/spool.go
//	32 KB or more that are   wire/splice.go instead, where splice in proxy/incoming.go finds
//	known to be still due    that nobody has to see the bytes
//
// On the way other paths may be asked for in the request's name, by steps 5 and 7
// on: whether it may go in, or for a part of the reply (front/subrequest.go).
//
// # Inside and aside
//
// Requests that have arrived whole are served inside one read callback that
// lasts as long as the connection, without a useless read (package wire tells
// why that is cheap). The callback owns the reading side, so a request whose
// body is still to come, or that may leave HTTP, is served aside: the callback
// ends, the request is served with ordinary reads, and a new callback begins.
// What a request needs (front/http1_exchange.go) is only held while one is in
// work or partly here: an idle connection holds no buffer, and after a second no
// stack. The part of it that
// goes through the phases is the same whatever protocol brought the request
// (front/exchange.go).
//
// # HTTP/2
//
// A connection that has agreed on HTTP/2, or begins with its preface, goes on
// in front/http2_conn.go: its goroutine reads frames (package http2 tells their
// way), and each stream becomes a request on a goroutine of its own.
// front/http2_exchange.go is what front/http1_exchange.go and front/http1_out.go are
// for HTTP/1; steps 4 to 10 are the same. Nothing is spliced: the frames of all
// streams leave together, by http2/output.go and Offer in wire/write.go, when do in
// http2/server_stream.go has served one, or one has to wait. Under load
// connections read further requests in turn (package turns).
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
//
// The memory that a burst of handshakes leaves is given back by client/trim.go.
// When descriptors run out, listen/headroom.go has client/relieve.go end idle connections.
package lb
