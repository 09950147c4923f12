// Package sticky implements sticky sessions: it finds the server that a request's cookie, route or session ID names, and
// writes the cookie value for the response. Package upstream then prefers that server. Like upstream, it opens no sockets
// and never reads a clock.
//
//	policy.go   an upstream's [Policy], which reads and writes sticky IDs
//	backend.go  the [Backend], which identifies a server's process in any upstream
//	identify.go finds the server that has the backend of a sticky ID
//	key.go      keys and the [KeyRing]
//	token.go    the format of encrypted, authenticated sticky IDs; nonce.go adds their backend
//	table.go    the [Table] of learned application sessions, ordered by lru.go
//	updates.go  the changes of a table that go to other nodes
//	saved.go    a table's encoding for the new process of a binary upgrade
//	replica.go  a table as a cache of the other process's table during that upgrade
package sticky
