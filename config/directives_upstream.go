package config

import "time"

// upstreamDirectives returns the directives of an http upstream block, and the http-level directives that apply to all
// upstreams.
func upstreamDirectives() []directiveSpec {
	spec := func(name string, a argSpec, set setter) directiveSpec {
		return directiveSpec{name: name, contexts: InUpstream, args: a, set: set}
	}
	return concatSpecs(methodDirectives(), []directiveSpec{
		{name: "server", contexts: InUpstream, args: argsMore1, repeatable: true, set: setUpstreamServer},
		{name: "zone", contexts: InUpstream, args: args1 | args2, repeatable: true, set: setZone},
		spec("keepalive", args1|args2, setKeepalive),
		spec("keepalive_requests", args1, number(func(s *scope) *int { return &s.upstream.Keepalive.Requests })),
		spec("keepalive_time", args1, msec(func(s *scope) *time.Duration { return &s.upstream.Keepalive.Time })),
		spec("keepalive_timeout", args1, msec(func(s *scope) *time.Duration { return &s.upstream.Keepalive.Timeout })),
		spec("resolver", argsMore1, setResolver(func(s *scope) **Resolver { return &s.upstream.Resolver })),
		spec("resolver_timeout", args1, msec(func(s *scope) *time.Duration { return &s.upstream.ResolverTimeout })),
		{name: "sticky", contexts: InUpstream, args: argsMore2, set: setSticky},
		{name: "sticky_key", contexts: InHTTP, args: args1, repeatable: true, set: setStickyKey},
		{name: "sticky_accept", contexts: InHTTP | InUpstream, args: args1, set: setStickyAccept},
		spec("queue", args1|args2, setQueue),
		spec("state", args1, setState),
		{name: "ntlm", contexts: InUpstream, state: Refused, reason: "connections bound to a client's login are not kept apart"},
	})
}
