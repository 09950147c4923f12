package config

// SubrequestSettings configures the subrequests made on behalf of a request.
type SubrequestSettings struct {
	AuthRequest    string // URI that authorizes the request; optional
	AuthRequestSet []Set  // variables to set from the auth response
	LogSubrequest  bool

	Mirror     []string // URIs to which requests are mirrored
	MirrorHead bool     // mirror without the request body
	PostAction string   // URI or named location to request after the response; optional

	// InternalRedirect is the redirect target for requests that pass the access checks. If it is zero or empty, they
	// stay in this location.
	InternalRedirect Text
}

func subrequestDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "auth_request", contexts: inHTTPAll, args: args1, set: setAuthRequest},
		{name: "auth_request_set", contexts: inHTTPAll, args: args2, repeatable: true, set: setAuthRequestSet},
		{name: "internal_redirect", contexts: InServer | InLocation, args: args1, set: text(func(s *scope) *Text { return &s.settings.InternalRedirect })},
		{name: "mirror", contexts: inHTTPAll, args: args1, repeatable: true, set: setMirror,
			reason: "nobody waits for a copy; while those under way hold 64 MB, further ones are left out, and the error log says so"},
		{name: "mirror_request_body", contexts: inHTTPAll, args: argsFlag, set: setMirrorBody},
		{name: "post_action", contexts: inHTTPAllIf, args: args1, set: str(func(s *scope) *string { return &s.settings.PostAction })},
		{name: "log_subrequest", contexts: inHTTPAll, args: argsFlag, set: flag(func(s *scope) *bool { return &s.settings.LogSubrequest })},
	}
}

func setAuthRequest(s *scope, d *Directive) error {
	if s.settings.AuthRequest = d.Args[0]; d.Args[0] == "off" {
		s.settings.AuthRequest = ""
	}
	return nil
}

func setAuthRequestSet(s *scope, d *Directive) error {
	set, err := parseSet(d)
	if err != nil {
		return err
	}
	appendList(s, d.Name, &s.settings.AuthRequestSet, *set)
	return nil
}

func setMirrorBody(s *scope, d *Directive) error {
	withBody, err := parseOnOff(d)
	s.settings.MirrorHead = !withBody
	return err
}

// setMirror accepts "off" only if it is the block's only mirror directive.
func setMirror(s *scope, d *Directive) error {
	if path := d.Args[0]; path != "off" {
		if s.seen["mirror off"] {
			return directiveError(d, "is duplicate")
		}
		appendList(s, d.Name, &s.settings.Mirror, path)
		return nil
	}
	if !s.firstUse("list "+d.Name) || !s.firstUse("mirror off") {
		return directiveError(d, "is duplicate")
	}
	s.settings.Mirror = nil
	return nil
}
