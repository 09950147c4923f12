package config

import (
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
)

// httpDirectives returns the block directives, and the http and server directives that locations do not inherit.
func httpDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "server", contexts: InHTTP, args: args0 | argsBlock, repeatable: true, set: setServer},
		{name: "upstream", contexts: InHTTP, args: args1 | argsBlock, repeatable: true, set: setUpstream},
		{name: "map", contexts: InHTTP, args: args2 | argsBlock, repeatable: true, set: setMap},
		{name: "num_map", contexts: InHTTP, args: args2 | argsBlock, repeatable: true, set: setMap},
		{name: "geo", contexts: InHTTP, args: args1 | args2 | argsBlock, repeatable: true, set: setGeo},
		{name: "split_clients", contexts: InHTTP, args: args2 | argsBlock, repeatable: true, set: setSplitClients},
		{name: "log_format", contexts: InHTTP, args: argsMore2, repeatable: true, set: setLogFormat},
		{name: "listen", contexts: InServer, args: argsMore1, repeatable: true, set: setListen},
		{name: "server_name", contexts: InServer, args: argsMore1, repeatable: true, set: setServerName},
		{name: "location", contexts: InServer | InLocation, args: args1 | args2 | argsBlock, repeatable: true, set: setLocation},

		{name: "client_header_timeout", contexts: inHTTPServer, args: args1, set: msec(func(s *scope) *time.Duration { return &s.serverSettings.ClientHeaderTimeout })},
		{name: "client_header_buffer_size", contexts: inHTTPServer, args: args1, set: size(func(s *scope) *int64 { return &s.serverSettings.ClientHeaderBufferSize }),
			state: Ignored, reason: "the buffer of a head grows by itself, as far as large_client_header_buffers allows"},
		{name: "large_client_header_buffers", contexts: inHTTPServer, args: args2, set: buffers(func(s *scope) *Buffers { return &s.serverSettings.LargeHeaderBuffers })},
		{name: "max_headers", contexts: inHTTPServer, args: args1, set: number(func(s *scope) *int { return &s.serverSettings.MaxHeaders })},
		{name: "ignore_invalid_headers", contexts: inHTTPServer, args: argsFlag, set: flag(func(s *scope) *bool { return &s.serverSettings.IgnoreInvalidHeaders })},
		{name: "underscores_in_headers", contexts: inHTTPServer, args: argsFlag, set: flag(func(s *scope) *bool { return &s.serverSettings.UnderscoresInHeaders })},
		{name: "merge_slashes", contexts: inHTTPServer, args: argsFlag, set: flag(func(s *scope) *bool { return &s.serverSettings.MergeSlashes })},
	}
}

// setServer builds a server once the http block's own settings are complete.
func setServer(s *scope, d *Directive) error {
	s.deferred = append(s.deferred, func() error {
		srv := &Server{Pos: d.Pos, ServerSettings: s.http.ServerSettings}
		c := s.child(d, InServer)
		c.server, c.serverSettings = srv, &srv.ServerSettings
		c.walkInheriting(d.Block, &srv.Settings, &s.http.Settings)
		if err := c.ignoreQUIC(srv); err != nil {
			return err
		}
		if len(srv.Listens) == 0 {
			srv.Listens = []Listen{defaultListen(s.opts.DefaultPort)}
		}
		if len(srv.Names) == 0 {
			srv.Names = []ServerName{{}}
		}
		s.http.Servers = append(s.http.Servers, srv)
		return nil
	})
	return nil
}

// setServerName parses server names in any of the five NameKind forms.
func setServerName(s *scope, d *Directive) error {
	for _, a := range d.Args {
		if a != "" && (a[0] == '*' && (len(a) < 3 || a[1] != '.') || a == ".") {
			return d.Pos.Errorf(`server name "%s" is invalid`, a)
		}
		if a == "~" {
			return d.Pos.Errorf(`empty regex in server name "%s"`, a)
		}
		if strings.Contains(a, "/") && !strings.HasPrefix(a, "~") {
			s.warn(d.Pos, `server name "`+a+`" has suspicious symbols`, "")
		}
		n := parseServerName(a, s.opts.Hostname)
		n.Pos = d.Pos
		s.server.Names = append(s.server.Names, n)
	}
	return nil
}

func parseServerName(a, hostname string) ServerName {
	switch name := ascii.ToLower(a); {
	case strings.HasPrefix(a, "~"):
		return ServerName{Kind: NameRegex, Name: a[1:]}
	case name == "$hostname":
		return ServerName{Name: hostname}
	case strings.HasPrefix(name, "."):
		return ServerName{Kind: NameDot, Name: name}
	case strings.HasPrefix(name, "*."):
		return ServerName{Kind: NameLeading, Name: name}
	case strings.HasSuffix(name, ".*"):
		return ServerName{Kind: NameTrailing, Name: name}
	default:
		return ServerName{Name: name}
	}
}

// valid reports whether the name has an asterisk only where its kind allows one.
func (n *ServerName) valid() bool {
	if n.Kind == NameRegex {
		return n.Name != ""
	}
	name := n.Name
	switch n.Kind {
	case NameLeading:
		name = name[len("*."):]
	case NameTrailing:
		name = name[:len(name)-len(".*")]
	case NameDot:
		name = name[len("."):]
	}
	return !strings.ContainsAny(name, "*\x00") && !strings.Contains(name, "..") && (name != "" || n.Kind == NameExact)
}

// setLocation builds a location once the enclosing block's own settings are
// complete.
func setLocation(s *scope, d *Directive) error {
	s.deferred = append(s.deferred, func() error {
		loc, err := newLocation(s, d)
		if err != nil {
			return err
		}
		list := &s.server.Locations
		if s.location != nil {
			list = &s.location.Locations
		}
		if loc.isPath() && !s.firstUse("location "+map[bool]string{true: "= "}[loc.Kind == MatchExact]+loc.Pattern) {
			return d.Pos.Errorf(`duplicate location "%s"`, loc.Pattern)
		}
		*list = append(*list, loc)
		return buildLocation(s, d, loc, InLocation)
	})
	return nil
}

// buildLocation walks the block of a location, or of an if or limit_except.
func buildLocation(s *scope, d *Directive, loc *Location, in Context) error {
	if s.location != nil {
		loc.Internal = s.location.Internal
	}
	c := s.child(d, in)
	c.location = loc
	c.walkInheriting(d.Block, &loc.Settings, s.settings)
	return nil
}

// finishSettings applies the rules that need all of a block's own settings.
func (s *scope) finishSettings(outer *Settings) error {
	own := s.settings
	own.FilterSettings.inherit(s, &outer.FilterSettings)
	return own.ProxySettings.checkBufferSizes(s.block.Pos)
}

// newLocation parses the arguments of a location and checks its nesting.
func newLocation(s *scope, d *Directive) (*Location, error) {
	loc := &Location{Pos: d.Pos}
	pattern := d.Args[len(d.Args)-1]
	if len(d.Args) == 2 {
		kind, ok := lookupKeyword([]keyword[MatchKind]{{"=", MatchExact}, {"^~", MatchNoRegex}, {"~", MatchRegex}, {"~*", MatchRegexNoCase}}, d.Args[0])
		if !ok {
			return nil, d.Pos.Errorf(`invalid location modifier "%s"`, d.Args[0])
		}
		loc.Kind, loc.Pattern = kind, pattern
	} else {
		loc.Kind, loc.Pattern = MatchPrefix, pattern
		for _, m := range []keyword[MatchKind]{{"=", MatchExact}, {"^~", MatchNoRegex}, {"~*", MatchRegexNoCase}, {"~", MatchRegex}} {
			if rest, ok := strings.CutPrefix(pattern, m.name); ok {
				loc.Kind, loc.Pattern = m.value, rest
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

func (l *Location) isRegex() bool { return l.Kind == MatchRegex || l.Kind == MatchRegexNoCase }

// isPath reports whether the pattern is a literal path (a prefix or exact match).
func (l *Location) isPath() bool {
	return l.Kind == MatchPrefix || l.Kind == MatchExact || l.Kind == MatchNoRegex
}
