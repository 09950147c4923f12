// Package wire moves bytes through one non-blocking stream socket at the lowest cost that ordinary goroutines allow. Both sides of
// a proxied request use it: the client's connection and the upstream's.
//
// A Socket wraps a net.Conn, and what uses it would work with that as well, but for these savings:
//
//   - A small request on a busy connection needs no read that ends in EAGAIN. The Read of a net.Conn forgets what Go's poller has
//     noticed, and so must try before it waits. Inside one callback of syscall.RawConn nothing is forgotten: who has emptied the
//     socket, or has just written a request, may wait without trying. Serve is such a callback, and may last as long as the connection.
//   - Reads and writes are raw system calls that do not tell the scheduler, which is safe because they never block. Told of each, it
//     takes a sixth more for a request of 1 KB (get-1k of the bench). Only a write that has to wait for room is the net.Conn's.
//   - A new connection whose only request is there at once is never made known to Go's poller.
//   - Deadlines are lazy: most requests move no timer.
//
// One goroutine at a time may read from a Socket and one may write to it, or one do both in a RoundTrip; Interrupt and Close may
// be called from others.
//
//	socket.go    a Socket, and its descriptor
//	read.go      Serve, and Read and RoundTrip, which are made of it
//	deadline.go  what ends their waits
//	write.go     Write, which waits for the peer; Offer, which does not
//	raw.go       the system calls of these
//	stream.go    a Stream is the same with or without TLS, whose records pass records.go
//	splice.go    long bodies from socket to socket, through pipe.go; sendfile.go from a file
//	window.go    how much the peer may send ahead
//	watch.go     peers that hang up while nobody reads from them
//
// relay.go, relay_connect.go, flow.go and opener.go are for sessions of stream, which have no goroutine; no request meets them.
package wire
