// Package listen owns a balancer's listening sockets. It opens them, keeps them open across reloads, accepts
// connections, passes the sockets to a new process during an upgrade, and reads and writes PROXY protocol headers.
//
// A [Set] holds the sockets of one balancer. A reload describes all its addresses as [Spec] values and calls
// [Set.Open], which binds the new ones before closing any, and has no effect if one cannot be bound. The returned
// [Change] is then committed (new sockets listen, removed ones are closed) or aborted. An address that stays in the
// configuration keeps its [*Socket], so no queued connection is lost.
//
// A [Binding] maps a connection to its configured address, and thus to its virtual servers. If a port has a wildcard
// address, only the wildcard is bound, and connections to more specific addresses are distinguished by their local
// address. overlap.go handles a reload that moves a port between the wildcard and a specific address.
//
// The package runs one goroutine per listening descriptor, one for all connections that have not sent data yet, and
// none per connection. Its system calls are non-blocking and bypass the scheduler. A connection passes through these
// files:
//
//	accept.go    the accept loop: takes what is queued (listener.go), within the descriptor limit (headroom.go)
//	deferral.go  holds it until its first bytes arrive; under load the kernel does that instead (burst.go)
//	conn.go      Conn, which registers with Go's netpoller only when it has to block
//	reaper.go    closes registered connections in batches
//
// Options that accepted sockets inherit, such as TCP_NODELAY, keepalive and buffer sizes, are set only on the listener.
package listen
