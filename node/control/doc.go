// Package control implements the control socket that the CLI uses: HTTP with JSON over a unix socket in the node's data
// directory. Root and the user that weir runs as may do everything, and the members of viewer_group may read. It has no
// handlers: it mounts the admin.Table at /v2/.
//
//	socket.go    the socket's file
//	access.go    who may connect, and with which role; peer.go asks the kernel who has connected
//	server.go    the HTTP server
//	client.go    the client; handover.go lets it wait during a binary upgrade
//	remote.go    the client over the network, and its retries; failover.go selects the server, exchange.go makes one request
//	trust.go     the verification of servers; credentials.go parses tokens, CA files and pins
package control
