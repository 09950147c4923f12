// Package stream serves sessions of TCP and UDP: what a client sends goes to a server of an upstream and back, and nobody looks
// into it.
//
// A session is a request.Request of which nothing of HTTP is set, so that addresses, limits, access rules, variables, logs and
// upstreams are those of HTTP. Its way, from run in conn.go on:
//
//	1  accept     lb/listen hands the connection over at once, since the server may speak first; package front offers each
//	              to Serve in streams.go
//	2  address    the PROXY header; the address leads to its default server
//	3  admission  realip, set, limit_conn, allow and deny, in admit.go
//	4  handshake  with the server that the client names, if the address is for TLS
//	5  preread    what the client says first, if its server wants to know, in preread.go; after 4 or 5, step 3
//	              is repeated for the server that the client has named
//	6  content    return, pass, or proxy_pass: connect.go finds a server that answers
//	7  relay      relay.go; a session of plain TCP without a rate has no goroutine (package wire)
//	8  end        finish in conn.go closes; end in session.go gives the server back, counts and logs
//
// One of UDP is told in flow.go, and relayed by package datagram.
//
// A session keeps the configuration in which it began, and its end is written into the logs of that. route.go decides
// whether one of UDP, or one with proxy_session_drop, may go on after a change.
package stream
