package config

import (
	"slices"
	"time"
)

// AuthSettings holds the access control settings other than AccessRules (allow and deny).
type AuthSettings struct {
	AuthBasic         Text // auth_basic realm; "off" disables basic auth
	AuthBasicUserFile Text // path of the password file; absolute unless it begins with a variable
	AuthDelay         time.Duration

	JWT     JWT
	OIDC    AuthOIDC
	Require []AuthRequirement

	SecureLink SecureLink
	Referers   Referers
}

// authDirectives returns the directives for authentication, signed links and referer checks.
func authDirectives() []directiveSpec {
	return slices.Concat(jwtDirectives(), oidcDirectives(), secureLinkDirectives(), refererDirectives(), []directiveSpec{
		{
			name:            "auth_basic",
			allowedContexts: inHTTPServerLocation | InLimitExcept,
			allowedArgs:     args1,
			apply:           textSetter(func(s *blockScope) *Text { return &s.settings.AuthBasic }),
		},
		{
			name:            "auth_basic_user_file",
			allowedContexts: inHTTPServerLocation | InLimitExcept,
			allowedArgs:     args1,
			apply: func(s *blockScope, d *Directive) error {
				s.settings.AuthBasicUserFile = s.confFileName(d)
				return nil
			},
		},
		httpDirectiveSpec("auth_delay", args1, msecSetter(func(s *blockScope) *time.Duration { return &s.settings.AuthDelay })),
	})
}

// confFileName returns the first argument as the name of a FileRequestInput, which may contain variables. Unless it begins with a
// variable, it is resolved relative to the main file.
func (s *blockScope) confFileName(d *Directive) Text {
	t := d.argText(0)
	if !s.rejectVariablePath(t.Value) && t.Value[:min(1, len(t.Value))] != "$" {
		t.Value = s.fileFromConfDir(d.Pos, t.Value, FileRequestInput)
	}
	return t
}

// lintAuth warns about incomplete authentication settings.
func (b *builder) lintAuth() {
	warned := map[Pos]bool{}
	warnIfOn := func(realm Text, msg, hint string) {
		if !realm.IsZero() && realm.Value != "off" && !warned[realm.Pos] {
			warned[realm.Pos] = true
			b.warn(realm.Pos, msg, hint)
		}
	}
	for _, l := range b.allLocations() {
		if l.AuthBasicUserFile.IsZero() {
			warnIfOn(l.AuthBasic, `"auth_basic" without "auth_basic_user_file" allows all requests`,
				`add "auth_basic_user_file" with a password file created by htpasswd`)
		}
		if len(l.JWT.KeyFiles)+len(l.JWT.KeyRequests) == 0 {
			warnIfOn(l.JWT.Realm, `"auth_jwt" without keys rejects all requests`, `add "auth_jwt_key_file" or "auth_jwt_key_request"`)
		}
	}
}
