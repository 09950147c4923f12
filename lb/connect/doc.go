// Package connect reaches the peers of upstreams, whatever is spoken there.
//
// Settings say how: from which address, by TLS or not, with which certificate.
// What they come to for one client is a Profile.
//
// Attempts are the way of one client to a peer that answers: a peer is picked,
// asked, and given back, until one has answered or no other is to be tried.
//
// Idle connections of one upstream hang in a Group, newest first for each
// peer; only one of the same Profile fits an exchange. A Group outlives reloads
// together with its upstream, and so do its connections.
//
// A connection of HTTP/1 belongs to one exchange at a time (conn.go), and
// borrows memory for what it receives (buffer.go). Those of HTTP/2 are
// shared (share.go), and only as many are made as the exchanges that run at a
// time need.
package connect
