// Package bgp announces a node's addresses to its routers (RFC 4271). It only connects and announces: it accepts no connections,
// and discards the routes that it receives.
//
//	speaker.go     [Speaker], which has one session per neighbor
//	session.go     connecting again and again, and recording errors
//	connection.go  the state machine of one connection, and announcing
//	message.go     building and checking messages, with gobgp's packet package
//	open.go        the two formats of an OPEN, and its capabilities
//	socket.go      reading whole messages from a socket
//	dial.go        opening a socket, which the privileged process may do
//	handover.go    passing the sessions to the new process of an upgrade
//	status.go      what the status, the dashboard and the metrics show
//
// An upgrade passes the sockets on, so routers notice nothing. Graceful restart (RFC 4724) is not used, because a router would then
// also keep the routes of a process that has crashed.
package bgp
