// Package stream proxies TCP and UDP sessions (nginx's stream module): it relays bytes between a client and an upstream
// server without interpreting them.
//
// A session is a request.Request with no HTTP fields set, so it shares addresses, limits, access rules, variables, logs
// and upstreams with HTTP. A TCP session goes through these steps, driven by run in conn.go:
//
//	1  accept     lb/listen dispatches the connection at once, since the server may speak first; package httpserver
//	              offers each connection to Serve in streams.go
//	2  address    read the PROXY header; start with the address's default server
//	3  admission  realip, set, limit_conn, allow and deny, in admit.go
//	4  handshake  on a TLS address, with the server selected by SNI
//	5  preread    parse the client's first bytes, if configured, in preread.go; after 4 or 5, step 3
//	              is repeated for the server selected by name
//	6  content    return, pass, or proxy_pass, for which connect.go tries upstream servers
//	7  relay      relay.go; a TCP session without a rate limit needs no goroutine (package wire)
//	8  end        finish in conn.go closes the connections; end in session.go releases the peer, counts and logs
//
// UDP sessions are set up in flow.go and relayed by package datagram.
//
// A session keeps the configuration in which it started and is logged to that configuration's logs. route.go decides
// whether a UDP session, or one with proxy_session_drop, may continue after a change.
package stream
