// Package quicserver accepts QUIC connections on UDP sockets. quic-go implements the protocol; this package feeds it
// with packets, and keeps connections alive across reloads and upgrades. It knows nothing of HTTP.
//
// # Routing
//
// One goroutine per socket reads packets in batches (socket.go) and routes each by its connection ID, which names the
// process and the endpoint that issued it (connid.go):
//
//	this process            the endpoint
//	another live process    that process, through a Unix socket (relay.go)
//	unknown, long header    the endpoint for new connections to the packet's local address
//	unknown, short header   a stateless reset, if the connection is certain to be gone (reset.go)
//
// An endpoint (endpoint.go) is a quic.Transport with fixed settings and keys. When a reload or a key rotation changes
// them, new connections get a new endpoint, and the old one ends with its last connection.
//
// # Upgrades
//
// QUIC connections cannot be handed over, so the old and the new process share the socket. Both send on it, but only
// the new one reads: it claims the socket from all older processes and relays their packets. A claim ends with the
// process that made it, so an old process resumes reading if the new one crashes, and never stops if the new one does
// not serve QUIC.
//
// # Floods
//
// handshakes.go bounds the connections that have not completed their handshake, and with them the memory that a flood
// of Initial packets can take. Established connections are bounded by Options.HasCapacity.
package quicserver
