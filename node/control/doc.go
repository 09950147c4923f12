// Package control implements the control socket that the CLI uses: HTTP with JSON over a unix socket in the node's data
// directory. Only root and the user that weir runs as may connect, and they have all rights. It has no handlers: it mounts
// the admin.Table at /v2/, and its version 1 at /v1/.
//
//	socket.go    the listener and its access control
//	server.go    the HTTP server
//	client.go    the client; handover.go lets it wait during a binary upgrade
//	remote.go    the client over the network, and its retries; failover.go selects the server, exchange.go makes one request
//	trust.go     the verification of servers; credentials.go parses tokens, CA files and pins
package control
