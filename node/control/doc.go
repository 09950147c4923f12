// Package control implements the control socket that the CLI uses: HTTP with JSON over a unix socket in the node's data
// directory. Only root and the user that weir runs as may connect.
//
//	socket.go   the listener and its access control
//	server.go   the routes; their handlers are in endpoint.go
//	node.go     the interface that the server needs from its node
//	admin.go    operations that only this socket offers: backup, restore, reset, explain
//	message.go  request and response bodies; errors are in failure.go
//	client.go   the client
//
// The server knows nothing about consensus. It parses requests strictly, passes them to its [Node] and reports the
// result. It never reports a write as failed if the write may have committed.
package control
