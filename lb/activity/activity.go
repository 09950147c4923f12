// Package activity defines what the data plane tells the health monitor about its upstreams: how attempts ended, whether requests
// found a free server, which requests wait, and which servers discovery has changed.
package activity

import "github.com/weir-lb/weir/lb/outcome"

// Rejection is the limit because of which a request got no server.
type Rejection uint8

// The values of Rejection.
const (
	NotRejected Rejection = iota
	MaxConns
	QueueFull
	QueueTimeout
)

// Upstream is what has happened at an upstream since the previous report.
type Upstream struct {
	Key       string
	Servers   []Server // those with attempts; an address may be repeated
	Rejection Rejection
	IsFull    bool // all working servers are at max_conns now
}

// Server holds the counts of one address.
type Server struct {
	Addr string
	outcome.Counts
}

// DiscoveryChange is the difference between two answers to a lookup.
type DiscoveryChange struct {
	Upstream       string
	Lookup         string
	Added, Removed []string // sorted addresses
}
