// Package connpool dials and pools connections to upstream peers, independent of the application protocol.
//
// Settings holds the compiled connection directives: bind address, TLS and client certificate. Evaluating them for one
// client gives a Profile.
//
// Attempts is the retry loop: it picks a peer, tries it and releases it, until one responds or no more attempts are
// allowed.
//
// A Group pools the idle connections of one upstream, newest first per peer. A connection is reused only with a
// matching Profile. A Group and its connections survive reloads along with their upstream.
//
// An HTTP/1 connection serves one exchange at a time (conn.go) and takes its read buffer from a pool (buffer.go).
// HTTP/2 connections are shared (http2.go), and only as many are opened as the concurrent exchanges need.
package connpool
