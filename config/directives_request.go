package config

import (
	"strings"
	"time"
)

// requestDirectives returns the inherited directives for reading requests and sending responses.
func requestDirectives() []directiveSpec {
	set := func(name string, in Context, a argSpec, set setter) directiveSpec {
		return directiveSpec{name: name, contexts: in, args: a, set: set}
	}
	listSpec := func(name string, set setter) directiveSpec {
		return directiveSpec{name: name, contexts: inHTTPAll, args: argsMore1, repeatable: true, set: set}
	}
	return []directiveSpec{
		set("client_max_body_size", inHTTPAll, args1, offset(func(s *scope) *int64 { return &s.settings.ClientMaxBodySize })),
		set("client_body_buffer_size", inHTTPAll, args1, size(func(s *scope) *int64 { return &s.settings.ClientBodyBufferSize })),
		set("client_body_timeout", inHTTPAll, args1, msec(func(s *scope) *time.Duration { return &s.settings.ClientBodyTimeout })),
		set("client_body_temp_path", inHTTPAll, args1|args2|args3|args4, tempPath(func(s *scope) *TempPath { return &s.settings.ClientBodyTempPath })),
		set("client_body_in_file_only", inHTTPAll, args1, enum(func(s *scope) *BodyFile { return &s.settings.BodyFile },
			keyword[BodyFile]{"off", BodyFileOff}, keyword[BodyFile]{"on", BodyFileOn}, keyword[BodyFile]{"clean", BodyFileClean})),
		withState(set("client_body_in_single_buffer", inHTTPAll, argsFlag, flag(func(s *scope) *bool { return &s.settings.ClientBodyInSingleBuffer })),
			Ignored, "a body that is kept in memory is one piece anyway"),

		set("send_timeout", inHTTPAll, args1, msec(func(s *scope) *time.Duration { return &s.settings.SendTimeout })),
		set("keepalive_timeout", inHTTPAll, args1|args2, setKeepaliveTimeout),
		withState(set("keepalive_min_timeout", inHTTPAll, args1, msec(func(s *scope) *time.Duration { return &s.settings.KeepaliveMinTimeout })),
			Ignored, "a reload closes no idle connection that a client could be about to use"),
		set("keepalive_time", inHTTPAll, args1, msec(func(s *scope) *time.Duration { return &s.settings.KeepaliveTime })),
		set("keepalive_requests", inHTTPAll, args1, number(func(s *scope) *int { return &s.settings.KeepaliveRequests })),
		listSpec("keepalive_disable", oneOf(func(s *scope) *[]string { return &s.settings.KeepaliveDisable }, "none", "msie6", "safari")),
		set("lingering_close", inHTTPAll, args1, enum(func(s *scope) *Lingering { return &s.settings.LingeringClose },
			keyword[Lingering]{"off", LingeringOff}, keyword[Lingering]{"on", LingeringOn}, keyword[Lingering]{"always", LingeringAlways})),
		set("lingering_time", inHTTPAll, args1, msec(func(s *scope) *time.Duration { return &s.settings.LingeringTime })),
		set("lingering_timeout", inHTTPAll, args1, msec(func(s *scope) *time.Duration { return &s.settings.LingeringTimeout })),
		set("reset_timedout_connection", inHTTPAll, argsFlag, flag(func(s *scope) *bool { return &s.settings.ResetTimedoutConnection })),

		set("server_tokens", inHTTPAll, args1, text(func(s *scope) *Text { return &s.settings.ServerTokens })),
		set("server_name_in_redirect", inHTTPAll, argsFlag, flag(func(s *scope) *bool { return &s.settings.ServerNameInRedirect })),
		set("port_in_redirect", inHTTPAll, argsFlag, flag(func(s *scope) *bool { return &s.settings.PortInRedirect })),
		set("absolute_redirect", inHTTPAll, argsFlag, flag(func(s *scope) *bool { return &s.settings.AbsoluteRedirect })),
		set("etag", inHTTPAll, argsFlag, flag(func(s *scope) *bool { return &s.settings.ETag })),
		set("if_modified_since", inHTTPAll, args1, enum(func(s *scope) *ModifiedSince { return &s.settings.IfModifiedSince },
			keyword[ModifiedSince]{"off", ModifiedSinceOff}, keyword[ModifiedSince]{"exact", ModifiedSinceExact}, keyword[ModifiedSince]{"before", ModifiedSinceBefore})),
		set("max_ranges", inHTTPAll, args1, number(func(s *scope) *int { return &s.settings.MaxRanges })),
		set("chunked_transfer_encoding", inHTTPAll, argsFlag, flag(func(s *scope) *bool { return &s.settings.ChunkedTransferEncoding })),
		listSpec("early_hints", texts(func(s *scope) *[]Text { return &s.settings.EarlyHints })),

		set("log_not_found", inHTTPAll, argsFlag, flag(func(s *scope) *bool { return &s.settings.LogNotFound })),
		{name: "access_log", contexts: inHTTPAllIf | InLimitExcept, args: argsMore1, repeatable: true, set: setAccessLog},
		set("resolver", inHTTPAll, argsMore1, setResolver(func(s *scope) **Resolver { return &s.settings.Resolver })),
		set("resolver_timeout", inHTTPAll, args1, msec(func(s *scope) *time.Duration { return &s.settings.ResolverTimeout })),
	}
}

// withState returns r with the given support state and reason.
func withState(r directiveSpec, state State, reason string) directiveSpec {
	r.state, r.reason = state, reason
	return r
}

func setKeepaliveTimeout(s *scope, d *Directive) error {
	t, ok := parseTime(d.Args[0], false)
	if !ok {
		return directiveError(d, "invalid value")
	}
	s.settings.KeepaliveTimeout = t // the Keep-Alive header value is inherited unless also specified
	if len(d.Args) == 2 {
		if s.settings.KeepaliveHeader, ok = parseTime(d.Args[1], true); !ok {
			return directiveError(d, "invalid value")
		}
	}
	return nil
}

// setResolver returns a setter that parses a resolver directive into the field selected by at.
func setResolver(at func(*scope) **Resolver) setter {
	return func(s *scope, d *Directive) error {
		r := &Resolver{Pos: d.Pos}
		for _, a := range d.Args {
			if err := r.parseArg(d, a); err != nil {
				return err
			}
		}
		if len(r.Servers) == 0 {
			return d.Pos.Errorf("no name servers defined")
		}
		if r.NoIPv4 && r.NoIPv6 {
			return d.Pos.Errorf(`"ipv4" and "ipv6" cannot both be "off"`)
		}
		*at(s) = r
		return nil
	}
}

func (r *Resolver) parseArg(d *Directive, a string) error {
	name, v, isParam := strings.Cut(a, "=")
	if !isParam {
		hp, errMsg := parseHostPort(a, 53, false)
		if errMsg != "" {
			return d.Pos.Errorf(`%s in resolver "%s"`, errMsg, a)
		}
		r.Servers = append(r.Servers, hp.String())
		return nil
	}
	ok := true
	switch name {
	case "valid":
		r.Valid, ok = parseTime(v, true)
	case "ipv4":
		r.NoIPv4, ok = v == "off", v == "on" || v == "off"
	case "ipv6":
		r.NoIPv6, ok = v == "off", v == "on" || v == "off"
	case "status_zone":
		r.StatusZone, ok = v, v != ""
	case "nxdomain": // specific to weir
		r.KeepNotFound, ok = v == "keep", v == "keep" || v == "remove"
	default:
		ok = false
	}
	if !ok {
		return d.Pos.Errorf(`invalid parameter: %s`, a)
	}
	return nil
}
