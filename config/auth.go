package config

import "time"

// AuthSettings holds the access control settings other than AccessRules (allow and deny).
type AuthSettings struct {
	AuthBasic         Text // the realm; "off" disables basic auth
	AuthBasicUserFile Text // absolute unless it begins with a variable
	AuthDelay         time.Duration

	JWT     JWT
	Require []Require

	SecureLink SecureLink
	Referers   Referers
}

// authDirectives returns the directives for authentication, signed links and referer checks.
func authDirectives() []directiveSpec {
	return concatSpecs(jwtDirectives(), secureLinkDirectives(), refererDirectives(), []directiveSpec{
		{name: "auth_basic", contexts: inHTTPAll | InLimitExcept, args: args1, set: text(func(s *scope) *Text { return &s.settings.AuthBasic })},
		{name: "auth_basic_user_file", contexts: inHTTPAll | InLimitExcept, args: args1, set: func(s *scope, d *Directive) error {
			s.settings.AuthBasicUserFile = s.confFileName(d)
			return nil
		}},
		{name: "auth_delay", contexts: inHTTPAll, args: args1, set: msec(func(s *scope) *time.Duration { return &s.settings.AuthDelay })},
	})
}

// confFileName returns the first argument as a file name that may contain variables. Unless it begins with a variable,
// it is resolved relative to the main file.
func (s *scope) confFileName(d *Directive) Text {
	t := d.text(0)
	if t.Value[:min(1, len(t.Value))] != "$" {
		t.Value = s.confPath(t.Value)
	}
	return t
}
