// Package wire does low-overhead I/O on a non-blocking stream socket from ordinary goroutines. Both sides of a proxied
// request use it: the client connection and the upstream connection.
//
// A Socket wraps a net.Conn. Callers could use the net.Conn directly, but would lose these optimizations:
//
//   - A small request on a busy connection needs no read that fails with EAGAIN. net.Conn.Read resets the Go poller's readiness state,
//     so it must try a read before it waits. Within one syscall.RawConn callback that state is kept: after draining the socket or
//     writing a request, the caller can wait without trying. Serve runs such a callback, possibly for the life of the connection.
//   - Reads and writes are raw system calls that bypass the scheduler, which is safe because they never block. Notifying the scheduler
//     makes a 1 KB request cost a sixth more (the get-1k benchmark). Only a write that must block goes through the net.Conn.
//   - A new connection whose only request has already arrived is never registered with the Go poller, nor is one that waits
//     for all further requests in an IdleWatcher.
//   - Deadlines are lazy: most requests do not reset a timer.
//
// The package uses Go's poller. A private epoll instance gains nothing for HTTP, and io_uring saves at most 4 % of a small request
// while it makes a new connection 6 % more expensive.
//
// A Socket supports one reading and one writing goroutine at a time, or one goroutine doing both in RoundTrip.
// Interrupt and Close may be called from any goroutine.
//
//	socket.go    Socket and its file descriptor
//	read.go      Serve, and Read and RoundTrip, which are built on it
//	deadline.go  read deadlines and interrupts
//	write.go     Write (blocking) and TryWrite (non-blocking)
//	raw.go       the raw system calls
//	stream.go    Stream: a Socket with optional TLS, whose records are buffered in recordconn.go
//	splice.go    socket-to-socket copies through pipe.go; sendfile.go copies from a file
//	pace.go      waiting behind heartbeats under load
//	ack.go       prompt ACKs while a connection is set up
//	window.go    the TCP receive window
//	keepalive.go detecting peers that have lost their network
//	idlewatch.go waiting for data without a goroutine
//	watch.go     detecting peer disconnects while no read is in progress
//
// relay.go, relay_connect.go, relay_halfclose.go, relay_tls.go and flow.go copy between two streams in an event loop, for
// the stream module's TCP sessions and for WebSockets. relay_websocket.go ends a WebSocket between two frames.
package wire
