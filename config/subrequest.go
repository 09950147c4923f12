package config

// SubrequestSettings configures the subrequests made on behalf of a request.
type SubrequestSettings struct {
	AuthRequest    string // auth_request: URI of the subrequest that authorizes the request; optional
	AuthRequestSet []Set  // variables to set from the auth response
	LogSubrequest  bool

	Mirror       []string // URIs to which requests are mirrored
	MirrorNoBody bool     // mirror without the request body
	PostAction   string   // URI or named location to request after the response; optional

	// InternalRedirect is the target of internal_redirect, which applies after a request passes the access checks. If
	// it is unset or evaluates to "", the request stays in this location.
	InternalRedirect Text
}

func subrequestDirectives() []directiveSpec {
	return []directiveSpec{
		httpDirectiveSpec("auth_request", args1, optionalStringSetter("off", func(s *blockScope) *string { return &s.settings.AuthRequest })),
		repeatableHTTPSpec("auth_request_set", args2, setAuthRequestSet),
		{
			name:            "internal_redirect",
			allowedContexts: InServer | InLocation,
			allowedArgs:     args1,
			apply:           textSetter(func(s *blockScope) *Text { return &s.settings.InternalRedirect }),
		},
		{name: "mirror", allowedContexts: inHTTPServerLocation, allowedArgs: args1, repeatable: true, apply: setMirror,
			supportNote: "mirror requests never delay the client; while those in flight hold 64 MB, new ones are dropped and the drop is logged"},
		httpDirectiveSpec("mirror_request_body", argsFlag, invertedFlagSetter(func(s *blockScope) *bool { return &s.settings.MirrorNoBody })),
		{
			name:            "post_action",
			allowedContexts: inHTTPServerLocationIf,
			allowedArgs:     args1,
			apply:           stringSetter(func(s *blockScope) *string { return &s.settings.PostAction }),
		},
		httpDirectiveSpec("log_subrequest", argsFlag, flagSetter(func(s *blockScope) *bool { return &s.settings.LogSubrequest })),
	}
}

func setAuthRequestSet(s *blockScope, d *Directive) error {
	set, err := parseSet(d)
	if err != nil {
		return err
	}
	appendOverridingInherited(s, d.Name, &s.settings.AuthRequestSet, *set)
	return nil
}

func setMirror(s *blockScope, d *Directive) error {
	if off, err := clearListIfOff(s, d, &s.settings.Mirror); off || err != nil {
		return err
	}
	appendOverridingInherited(s, d.Name, &s.settings.Mirror, d.Args[0])
	return nil
}
