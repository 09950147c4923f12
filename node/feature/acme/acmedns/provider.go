// Package acmedns publishes the TXT records of ACME challenges at a DNS provider, and checks that the zone's authoritative servers
// have them.
//
//	update.go      dynamic updates (RFC 2136)
//	hook.go        a program with the arguments of lego's exec provider
//	cloudflare.go  Cloudflare's API, through libdns
//	env.go         connections, through the node's machine and the configured resolver
//	resolver.go    aliases and name servers, as the resolver sees them
//	check.go       queries to the authoritative servers
package acmedns

import (
	"context"
)

// Record is one value of a TXT record.
type Record struct {
	Name  string // with a trailing dot
	Value string
}

// Session adds and removes the records of one order. Both calls can be repeated, and keep the other values of the name, because
// validating a domain and its wildcard needs two at once. A Session is not safe for concurrent use.
type Session interface {
	// Present adds a record, and returns it with the name that it got after following aliases.
	Present(ctx context.Context, r Record) (Record, error)
	// CleanUp removes a record, given the argument of Present.
	CleanUp(ctx context.Context, r Record) error
}

// Provider starts a Session.
type Provider func() Session

// followingSession is the Session of a provider that has to be told the target of an alias.
type followingSession struct {
	resolver *Resolver
	change   func(ctx context.Context, r Record, add bool) error
}

// Present implements Session.
func (s followingSession) Present(ctx context.Context, r Record) (Record, error) {
	r.Name = s.resolver.followAliases(ctx, r.Name)
	return r, s.change(ctx, r, true)
}

// CleanUp implements Session.
func (s followingSession) CleanUp(ctx context.Context, r Record) error {
	r.Name = s.resolver.followAliases(ctx, r.Name)
	return s.change(ctx, r, false)
}

func (e Env) newFollowingSession(change func(context.Context, Record, bool) error) Session {
	return followingSession{resolver: e.NewResolver(), change: change}
}
