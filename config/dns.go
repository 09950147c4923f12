package config

import (
	"net/netip"
	"slices"
	"time"
)

// Question is the DNS question for a server line that is resolved at run time.
type Question struct {
	Host    string `json:"host"`
	Service string `json:"service,omitempty"` // SRV service; empty for an address lookup
}

// Query is a Question with the resolver to send it to.
type Query struct {
	Question
	Resolver *Resolver     // its Servers are IP addresses
	Timeout  time.Duration // per question, across all name servers
}

// Record is an SRV record with the addresses of its target. A lookup without a service yields a single Record with only
// Addrs set.
type Record struct {
	Target   string       `json:"target,omitempty"`
	Port     uint16       `json:"port,omitempty"`
	Priority uint16       `json:"priority,omitempty"`
	Weight   uint16       `json:"weight,omitempty"`
	Addrs    []netip.Addr `json:"addrs,omitempty"`
}

// Equal reports whether r and o are equal.
func (r Record) Equal(o Record) bool {
	return r.Target == o.Target && r.Port == o.Port && r.Priority == o.Priority && r.Weight == o.Weight && slices.Equal(r.Addrs, o.Addrs)
}
