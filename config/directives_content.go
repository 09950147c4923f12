package config

import (
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// contentDirectives returns the directives that control request handling: files, redirects, access and headers.
func contentDirectives() []directiveSpec {
	return concatSpecs([]directiveSpec{
		{name: "root", contexts: inHTTPAllIf, args: args1, set: setRoot},
		{name: "alias", contexts: InLocation, args: args1, set: setAlias},
		{name: "index", contexts: inHTTPAll, args: argsMore1, repeatable: true, set: setIndex, reason: `a name with a ".." segment gives 404; use root or alias to reach another directory`},
		{name: "disable_symlinks", contexts: inHTTPAll, args: args1 | args2, set: setSymlinks},
		{name: "default_type", contexts: inHTTPAll, args: args1, set: str(func(s *scope) *string { return &s.settings.DefaultType })},
		{name: "types", contexts: inHTTPAll, args: args0 | argsBlock, repeatable: true, set: setTypes},
		{name: "try_files", contexts: InServer | InLocation, args: argsMore2, set: setTryFiles,
			reason: `a name with a ".." segment counts as missing, and gives 404 as the fallback; use root or alias to reach another directory`},
		{name: "internal", contexts: InLocation, args: args0, set: func(s *scope, _ *Directive) error {
			s.location.Internal = true
			return nil
		}},
		{name: "stub_status", contexts: InLocation, args: args0 | args1, set: setHandler(Location{StubStatus: true})},
		{name: "ready", contexts: InLocation, args: args0, set: setHandler(Location{Ready: true}),
			reason: "weir's own: 200 while the node may get clients, else 503 with the reason"},
		{name: "live", contexts: InLocation, args: args0, set: setHandler(Location{Live: true}),
			reason: "weir's own: 200 while the process serves"},
		{name: "empty_gif", contexts: InLocation, args: args0, set: setHandler(Location{EmptyGIF: true})},
		{name: "stub_status", contexts: InServer, state: Refused, reason: "outside of a location it would answer every request of the server"},
		{name: "error_page", contexts: inHTTPAllIf, args: argsMore2, repeatable: true, set: setErrorPage},
		{name: "recursive_error_pages", contexts: inHTTPAll, args: argsFlag, set: flag(func(s *scope) *bool { return &s.settings.RecursiveErrorPages })},
		{name: "limit_except", contexts: InLocation, args: argsMore1 | argsBlock, set: setLimitExcept},

		{name: "allow", contexts: inHTTPAll | InLimitExcept, args: args1, repeatable: true, set: setAccess},
		{name: "deny", contexts: inHTTPAll | InLimitExcept, args: args1, repeatable: true, set: setAccess},
		{name: "satisfy", contexts: inHTTPAll, args: args1, set: enum(func(s *scope) *bool { return &s.settings.SatisfyAny },
			keyword[bool]{"all", false}, keyword[bool]{"any", true})},
		{name: "set_real_ip_from", contexts: inHTTPAll, args: args1, repeatable: true, set: setRealIPFrom},
		{name: "real_ip_header", contexts: inHTTPAll, args: args1, set: str(func(s *scope) *string { return &s.settings.RealIP.Header })},
		{name: "real_ip_recursive", contexts: inHTTPAll, args: argsFlag, set: flag(func(s *scope) *bool { return &s.settings.RealIP.Recursive })},

		{name: "return", contexts: inRewrite, args: args1 | args2, repeatable: true, set: setReturn},
		{name: "rewrite", contexts: inRewrite, args: args2 | args3, repeatable: true, set: setRewrite,
			reason: `a resulting URI with a ".." segment gives 404 if it is served from files; use root or alias to reach another directory`},
		{name: "set", contexts: inRewrite, args: args2, repeatable: true, set: setSet},
		{name: "break", contexts: inRewrite, args: args0, repeatable: true, set: setBreak},
		{name: "if", contexts: InServer | InLocation, args: argsMore1 | argsBlock, repeatable: true, set: setIf},
	}, mp4Directives(), userIDDirectives(), geoIPDirectives(), browserDirectives())
}

// setHandler returns a setter that replaces the location's content handler.
func setHandler(handler Location) setter {
	return func(s *scope, _ *Directive) error {
		s.location.copyHandler(&handler)
		return nil
	}
}

// copyHandler replaces l's content handler with that of o.
func (l *Location) copyHandler(o *Location) {
	l.Proxy, l.StubStatus, l.Ready, l.Live, l.EmptyGIF, l.Films, l.API = o.Proxy, o.StubStatus, o.Ready, o.Live, o.EmptyGIF, o.Films, o.API
	l.Metrics, l.Dashboard = o.Metrics, o.Dashboard
}

func setRoot(s *scope, d *Directive) error {
	if s.seen["alias"] {
		return directiveError(d, `is duplicate, "alias" directive was specified earlier`)
	}
	s.settings.Root = Root{Path: s.pathText(d)}
	return nil
}

func setAlias(s *scope, d *Directive) error {
	if s.seen["root"] {
		return directiveError(d, `is duplicate, "root" directive was specified earlier`)
	}
	if s.location.Kind == MatchNamed {
		return d.Pos.Errorf(`the "alias" directive cannot be used inside the named location`)
	}
	r := Root{Path: s.pathText(d), Alias: true}
	if s.location.isPath() {
		r.Prefix = s.location.Pattern
	}
	s.settings.Root = r
	return nil
}

// pathText returns the argument as a path that may begin with a variable. It keeps a trailing slash, which is
// significant for alias.
func (s *scope) pathText(d *Directive) Text {
	t := d.text(0)
	if !strings.HasPrefix(t.Value, "/") && !strings.HasPrefix(t.Value, "$") {
		t.Value = s.cfg.Prefix + t.Value
	}
	return t
}

// setIndex parses index file names. Only the last should be absolute.
func setIndex(s *scope, d *Directive) error {
	for i, a := range d.Args {
		if a == "" {
			return d.Pos.Errorf(`index "%s" in "index" directive is invalid`, a)
		}
		if strings.HasPrefix(a, "/") && i < len(d.Args)-1 {
			s.warn(d.Pos, "only the last index in \"index\" directive should be absolute", "")
		}
		appendList(s, d.Name, &s.settings.Index, d.text(i))
	}
	return nil
}

// setTypes parses a types block. Each line is a media type and its extensions.
func setTypes(s *scope, d *Directive) error {
	if s.firstUse("list types") {
		s.settings.Types = map[string]string{}
	}
	for _, line := range d.Block {
		if line.Open {
			return line.Pos.Errorf(`unexpected "{"`)
		}
		for _, ext := range line.Args {
			ext = ascii.ToLower(ext)
			if old, ok := s.settings.Types[ext]; ok {
				s.warn(line.Pos, `duplicate extension "`+ext+`", content type: "`+line.Name+`", previous content type: "`+old+`"`, "")
			}
			s.settings.Types[ext] = line.Name
		}
	}
	return nil
}

func setTryFiles(s *scope, d *Directive) error {
	t := &TryFiles{Pos: d.Pos}
	for i := range d.Args[:len(d.Args)-1] {
		t.Files = append(t.Files, d.text(i))
	}
	t.Last = d.text(len(d.Args) - 1)
	if code, ok := strings.CutPrefix(t.Last.Value, "="); ok {
		n, ok := parseNumber(code)
		if !ok || n > 999 {
			return d.Pos.Errorf(`invalid code "=%s"`, code)
		}
		t.Code, t.Last = n, Text{}
	}
	if s.location != nil {
		s.location.TryFiles = t
	} else {
		s.server.TryFiles = t
	}
	return nil
}

// setErrorPage parses "code... [=[response]] page" into one entry per code.
func setErrorPage(s *scope, d *Directive) error {
	last := len(d.Args) - 1
	codes, response := d.Args[:last], 0
	if eq, ok := strings.CutPrefix(d.Args[last-1], "="); ok {
		codes, response = d.Args[:last-1], -1
		if len(codes) == 0 {
			return d.Pos.Errorf(`invalid value "%s"`, d.Args[0])
		}
		if eq != "" {
			if response, ok = parseNumber(eq); !ok {
				return d.Pos.Errorf(`invalid value "=%s"`, eq)
			}
		}
	}
	for _, c := range codes {
		code, ok := parseNumber(c)
		if !ok || code == 499 {
			return d.Pos.Errorf(`invalid value "%s"`, c)
		}
		if code < 300 || code > 599 {
			return d.Pos.Errorf(`value "%s" must be between 300 and 599`, c)
		}
		e := ErrorPage{Pos: d.Pos, Code: code, Response: response, Page: d.text(last)}
		if response == 0 && code >= 494 && code <= 497 {
			// These are nginx's internal codes for bad requests; clients receive 400.
			e.Response = 400
		}
		appendList(s, d.Name, &s.settings.ErrorPages, e)
	}
	return nil
}
