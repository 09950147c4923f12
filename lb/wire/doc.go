// Package wire moves bytes through one non-blocking stream socket at the
// lowest cost that ordinary goroutines allow. Both sides of a proxied request
// use it: the client's connection and the upstream's.
//
// Five things set it apart from net.Conn, which it wraps:
//
//   - Under load a small request needs no read that ends in EAGAIN. Serve keeps one raw
//     read callback for the life of a connection: the runtime's readiness flag
//     is consumed by waiting and never reset, so that a short read may be
//     trusted to have emptied the socket. Exchange writes a request from inside
//     the callback in which it then waits for the reply: the flag is reset
//     before the peer can answer.
//   - The first wait of a new connection first looks whether its bytes are
//     there. If that request is its only one, the runtime's poller never
//     hears of the connection.
//   - Reads and writes are raw system calls that do not tell the scheduler,
//     which is safe because they never block. Told of each, it takes a sixth
//     more for a request of 1 KB (get-1k of the bench). Only a write that has
//     to wait for room is that of the net.Conn.
//   - Small writes of WriteFrom and Exchange leave in a batch with those of
//     other connections, by one system call on an io_uring, where the kernel
//     gives one. Each still ends as a write of its own. An Exchange waits for
//     the answer meanwhile, so that its goroutine is woken once.
//   - Deadlines are lazy. What a caller asks for is only noted; the runtime's
//     timer is moved when it would fire too late, and a timer that fires too
//     early is set anew: the callback of Serve outlives many limits.
//
// What uses a Socket would work with a net.Conn as well, at these costs.
//
// One goroutine at a time may read from a Socket and one may write to it, or
// one do both in an Exchange; Interrupt may be called from others.
//
//	socket.go    a Socket: Serve, writes, and the limits of waiting
//	exchange.go  reads, and a request with the wait for its reply
//	offer.go     writes that do not wait for the peer
//	stream.go    the same with or without TLS, whose records pass feed.go
//	raw.go       the system calls that read and write
//	batch.go     writes of several connections at once, when backoff.go says so
//	ring.go      the io_uring that makes them
//	splice.go    long bodies from socket to socket; sendfile.go from a file
//	window.go    how much the peer may send ahead
//	late.go      whether a request came too late for a peer that has closed
//	watch.go     peers that hang up while nobody reads from them
//	relay.go     sessions of TCP without a goroutine; flow.go moves their bytes,
//	             relay_connect.go and opener.go connect their servers
package wire
