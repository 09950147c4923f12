package config

// CanarySettings holds the settings for canary releases, which shift an upstream's traffic to another upstream.
type CanarySettings struct {
	Key   Text   // release_key: identifies a client; if unset or empty, the client address is used
	Force []Text // release_force: if the first non-empty value is "canary" or "stable", the request goes to that upstream
}

func releaseDirectives() []directiveSpec {
	return []directiveSpec{
		{
			name:            "release_key",
			allowedContexts: InUpstream,
			allowedArgs:     args1,
			apply:           requireVariablesInArgs(textSetter(func(s *blockScope) *Text { return &s.upstream.Release.Key })),
		},
		{
			name:            "release_force",
			allowedContexts: InUpstream,
			allowedArgs:     args1OrMore,
			apply:           requireVariablesInArgs(textListSetter(func(s *blockScope) *[]Text { return &s.upstream.Release.Force })),
		},
	}
}

// requireVariablesInArgs wraps set to reject arguments without variables, which would send all clients of a canary release
// to the same upstream.
func requireVariablesInArgs(set directiveSetter) directiveSetter {
	return func(s *blockScope, d *Directive) error {
		for _, arg := range d.Args {
			if !hasVars(arg) {
				return d.Pos.Errorf(`invalid value "%s" in "%s" directive, it must contain a variable such as $http_NAME or $cookie_NAME`, arg, d.Name)
			}
		}
		return set(s, d)
	}
}
