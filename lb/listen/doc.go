// Package listen owns the listening sockets of a balancer: it opens them, keeps them open over reloads, accepts connections
// on them, hands them to a successor process, and reads and writes the PROXY protocol that may precede a connection.
//
// A [Set] holds the sockets of one balancer. A reload describes all wanted addresses as [Spec] values and calls [Set.Open],
// which binds what is new before anything is dropped and fails without effect when one address cannot be had. The returned
// [Change] is then either committed (new sockets start to listen, sockets no longer wanted are closed) or aborted.
// A socket whose address stays in the configuration is the same [*Socket] for its whole life, so no queued connection is lost.
//
// Which virtual servers a connection belongs to is told by a [Binding]: when one of the addresses on a port is the wildcard,
// only the wildcard is bound, and connections to the more specific addresses are told apart by their local address.
// overlap.go handles a reload that moves a port between the wildcard and a specific address.
//
// The package runs one goroutine for each listening descriptor, one for all connections whose first bytes are awaited, and none
// for a connection. Its system calls do not block, and are not announced to the scheduler. The way of a connection:
//
//	accept.go    the loop, which takes as many as are queued (listener.go) and descriptors allow (headroom.go)
//	deferral.go  holds one back until its first bytes are here; rush.go lets the kernel do that while many come
//	conn.go      a Conn, of which Go's poller hears only when it has to be waited for
//	reaper.go    closes those of which the poller has heard
//
// Options that an accepted socket inherits, such as TCP_NODELAY, keepalive and buffer sizes, are set on the listener only.
package listen
