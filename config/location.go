package config

import "strings"

// LocationMatchKind specifies how a location's pattern is matched.
type LocationMatchKind uint8

// Kinds of location. MatchIfBlock and MatchLimitExcept are the nameless bodies of
// if and limit_except blocks.
const (
	MatchPrefix          LocationMatchKind = iota // location /x
	MatchExact                                    // location = /x
	MatchPrefixSkipRegex                          // location ^~ /x
	MatchRegex                                    // location ~ x
	MatchRegexNoCase                              // location ~* x
	MatchNamed                                    // location @x
	MatchIfBlock
	MatchLimitExcept
)

// String returns the location modifier, or the name of the block.
func (k LocationMatchKind) String() string {
	return enumName(k, "prefix", "=", "^~", "~", "~*", "@", "if", "limit_except")
}

// Location is one location block, or the body of an if or limit_except block,
// which nginx treats as a nameless location.
type Location struct {
	Pos       Pos
	Kind      LocationMatchKind
	Pattern   string // path, regex without tilde, or name with its @
	*Settings        // may be shared with other blocks
	ProtocolSettings

	Locations   []*Location
	Rewrite     []RewriteInstruction // set, if, rewrite, return and break, in source order
	TryFiles    *TryFiles
	LimitExcept *LimitExcept

	// The content handler. At most one is set: the last one specified. Bodies of if and limit_except inherit it.
	// Without one, static files are served.
	Proxy           *ProxyPass
	StubStatus      bool
	Ready           bool // "ready" directive: serve the readiness probe
	Live            bool // "live" directive: serve the liveness probe
	EmptyGIF        bool
	PseudoStreaming PseudoStreaming
	API             APIAccess
	APIDetails      bool // api details=on
	APIRole         Text // api role=
	APITokens       bool // api tokens=on
	Metrics         bool
	Dashboard       bool

	HealthChecks []HealthCheck // active health checks of the upstream that Proxy names

	Internal bool
	Origins  []Origin // of a generated location

	CachePurge *PurgeLocation // another content handler: proxy_cache_purge ZONE KEY

	OIDCEndpoint *OIDCEndpoint // if set, it replaces the content handler and authentication
}

// locationDirectives returns the location block and the content handlers that have no settings.
func locationDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "location", allowedContexts: InServer | InLocation, allowedArgs: args1 | args2 | argsBlock, repeatable: true, apply: setLocation},
		{name: "internal", allowedContexts: InLocation, allowedArgs: args0, apply: func(s *blockScope, _ *Directive) error {
			s.location.Internal = true
			return nil
		}},
		{name: "stub_status", allowedContexts: InLocation, allowedArgs: args0 | args1, apply: contentHandlerSetter(Location{StubStatus: true})},
		{
			name:            "stub_status",
			allowedContexts: InServer,
			supportLevel:    Refused,
			supportNote:     "at server level it would answer every request; move it into a location",
		},
		{name: "ready", allowedContexts: InLocation, allowedArgs: args0, apply: contentHandlerSetter(Location{Ready: true}),
			supportNote: "weir extension: readiness probe; returns 200 if the node can serve clients, otherwise 503 with the reason"},
		{name: "live", allowedContexts: InLocation, allowedArgs: args0, apply: contentHandlerSetter(Location{Live: true}),
			supportNote: "weir extension: liveness probe; returns 200 while the process is serving requests"},
		{name: "empty_gif", allowedContexts: InLocation, allowedArgs: args0, apply: contentHandlerSetter(Location{EmptyGIF: true})},
	}
}

// setLocation builds a location once the enclosing block's own settings are
// complete.
func setLocation(s *blockScope, d *Directive) error {
	s.afterDirectivesFuncs = append(s.afterDirectivesFuncs, func() error {
		if s.excessInheritedCost > maxExcessInheritedCost { // already reported
			return nil
		}
		loc, err := newLocation(s, d)
		if err != nil {
			return err
		}
		list := &s.server.Locations
		if s.location != nil {
			list = &s.location.Locations
		}
		if loc.hasLiteralPath() && !s.markDirectiveSeen(loc.duplicateKey()) {
			return d.Pos.Errorf(`duplicate location "%s"`, loc.Pattern)
		}
		*list = append(*list, loc)
		return buildLocation(s, d, loc, InLocation)
	})
	return nil
}

// buildLocation walks the block of a location, or of an if or limit_except.
func buildLocation(s *blockScope, d *Directive, loc *Location, in Context) error {
	if s.location != nil {
		loc.Internal = s.location.Internal
	}
	loc.Origins = s.originsOf(d)
	c := s.childScope(d, in)
	defer c.release()
	c.location = loc
	c.applyInheritingBlock(d.Block, &loc.Settings, &loc.ProtocolSettings)
	return nil
}

// newLocation parses the arguments of a location and checks its nesting.
func newLocation(s *blockScope, d *Directive) (*Location, error) {
	loc := &Location{Pos: d.Pos}
	pattern := d.Args[len(d.Args)-1]
	if len(d.Args) == 2 {
		kind, ok := lookupKeyword([]keywordValue[LocationMatchKind]{
			{"=", MatchExact},
			{"^~", MatchPrefixSkipRegex},
			{"~", MatchRegex},
			{"~*", MatchRegexNoCase},
		}, d.Args[0])
		if !ok {
			return nil, d.Pos.Errorf(`invalid location modifier "%s"`, d.Args[0])
		}
		loc.Kind = kind
		loc.Pattern = pattern
	} else {
		loc.Kind = MatchPrefix
		loc.Pattern = pattern
		for _, m := range []keywordValue[LocationMatchKind]{{"=", MatchExact}, {"^~", MatchPrefixSkipRegex}, {"~*", MatchRegexNoCase}, {"~", MatchRegex}} {
			if rest, ok := strings.CutPrefix(pattern, m.name); ok {
				loc.Kind = m.value
				loc.Pattern = rest
				break
			}
		}
		if strings.HasPrefix(loc.Pattern, "@") && loc.Kind == MatchPrefix {
			loc.Kind = MatchNamed
		}
	}
	return loc, loc.checkNesting(s.location)
}

// checkNesting rejects a location that could never match inside outer.
func (l *Location) checkNesting(outer *Location) error {
	if outer == nil {
		return nil
	}
	switch {
	case outer.Kind == MatchExact:
		return l.Pos.Errorf(`location "%s" cannot be inside the exact location "%s"`, l.Pattern, outer.Pattern)
	case outer.Kind == MatchNamed:
		return l.Pos.Errorf(`location "%s" cannot be inside the named location "%s"`, l.Pattern, outer.Pattern)
	case l.Kind == MatchNamed:
		return l.Pos.Errorf(`named location "%s" can be on the server level only`, l.Pattern)
	case !l.isRegex() && !strings.HasPrefix(l.Pattern, outer.Pattern):
		return l.Pos.Errorf(`location "%s" is outside location "%s"`, l.Pattern, outer.Pattern)
	}
	return nil
}

// duplicateKey returns a text that is the same for two literal locations that conflict.
func (l *Location) duplicateKey() string {
	if l.Kind == MatchExact {
		return "location = " + l.Pattern
	}
	return "location " + l.Pattern
}

func (l *Location) isRegex() bool { return l.Kind == MatchRegex || l.Kind == MatchRegexNoCase }

// hasLiteralPath reports whether the pattern is a literal path (a prefix or exact match).
func (l *Location) hasLiteralPath() bool {
	return l.Kind == MatchPrefix || l.Kind == MatchExact || l.Kind == MatchPrefixSkipRegex
}

// contentHandlerSetter returns a setter that replaces the location's content handler.
func contentHandlerSetter(handler Location) directiveSetter {
	return func(s *blockScope, _ *Directive) error {
		s.location.copyContentHandler(&handler)
		return nil
	}
}

// copyContentHandler replaces l's content handler with that of o.
func (l *Location) copyContentHandler(o *Location) {
	l.Proxy = o.Proxy
	l.StubStatus = o.StubStatus
	l.Ready = o.Ready
	l.Live = o.Live
	l.EmptyGIF = o.EmptyGIF
	l.PseudoStreaming = o.PseudoStreaming
	l.API = o.API
	l.Metrics = o.Metrics
	l.Dashboard = o.Dashboard
	l.APIDetails = o.APIDetails
	l.APIRole = o.APIRole
	l.APITokens = o.APITokens
	l.CachePurge = o.CachePurge
}

// allLocations returns all locations, including the bodies of if and limit_except, parents first. The http block must be
// complete. The result is read-only.
func (b *builder) allLocations() []*Location {
	if b.locations == nil {
		for _, srv := range b.cfg.HTTP.Servers {
			b.locations = appendWithDescendants(b.locations, srv.Locations...)
		}
	}
	return b.locations
}

// appendWithDescendants appends each of the given locations to list, followed by the locations nested in it and the bodies of
// its if and limit_except blocks.
func appendWithDescendants(list []*Location, locations ...*Location) []*Location {
	for _, l := range locations {
		list = appendWithDescendants(append(list, l), l.Locations...)
		for _, in := range l.Rewrite {
			if op, ok := in.(*If); ok {
				list = appendWithDescendants(list, op.Body)
			}
		}
		if l.LimitExcept != nil {
			list = appendWithDescendants(list, l.LimitExcept.Body)
		}
	}
	return list
}
