// Package control is what operators speak to: HTTP with JSON over a unix socket
// in the data folder of a node, which its owner and root may open.
//
//	socket.go     who may come in
//	server.go     the routes; each is an endpoint in endpoint.go
//	node.go       what the server wants of its node
//	admin.go      what only this socket offers: backup, restore, reset, explain
//	message.go    what goes over the socket, with failure.go
//	client.go     the other end
//
// The server knows nothing of agreement: it reads what is asked strictly, has
// its [Node] do it, and tells what came of it in a way that never calls failed
// what may have happened.
package control
