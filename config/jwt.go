package config

import (
	"strings"
	"time"
)

// JWT holds the auth_jwt settings.
type JWT struct {
	Realm       Text // auth_jwt realm; "off" disables JWT authentication
	Token       Text // where to read the JWT from (token=); if unset, the Authorization header
	Type        JWTType
	KeyFiles    []Text // auth_jwt_key_file paths; absolute unless they begin with a variable
	KeyRequests []Text // subrequest URIs (auth_jwt_key_request)
	KeyCache    time.Duration
	Leeway      time.Duration
	Require     []AuthRequirement
}

// JWTType is the value of auth_jwt_type.
type JWTType uint8

// Values of auth_jwt_type.
const (
	JWTSigned JWTType = iota
	JWTEncrypted
	JWTNested // signed, then encrypted
)

// AuthRequirement is one auth_require or auth_jwt_require: all values must be true.
type AuthRequirement struct {
	Values []Text
	Status int // response status on failure
}

// JWTVariable is one auth_jwt_claim_set or auth_jwt_header_set.
type JWTVariable struct {
	Pos    Pos
	Name   string   // variable name, without the $
	Path   []string // path of JSON keys that leads to the JWT claim or header field
	Header bool     // read from the token's header instead of its claims
}

func jwtDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "auth_jwt", allowedContexts: inHTTPServerLocation | InLimitExcept, allowedArgs: args1 | args2, apply: setJWT},
		{
			name:            "auth_jwt_type",
			allowedContexts: inHTTPServerLocation | InLimitExcept,
			allowedArgs:     args1,
			apply: enumSetter(func(s *blockScope) *JWTType { return &s.settings.JWT.Type },
				keywordValue[JWTType]{"signed", JWTSigned}, keywordValue[JWTType]{"encrypted", JWTEncrypted},
				keywordValue[JWTType]{"nested", JWTNested}),
		},
		{
			name:            "auth_jwt_key_file",
			allowedContexts: inHTTPServerLocation | InLimitExcept,
			allowedArgs:     args1,
			repeatable:      true,
			secret:          keyFileFrom(0),
			apply: func(s *blockScope, d *Directive) error {
				appendOverridingInherited(s, d.Name, &s.settings.JWT.KeyFiles, s.confFileName(d))
				return nil
			},
		},
		{
			name:            "auth_jwt_key_request",
			allowedContexts: inHTTPServerLocation | InLimitExcept,
			allowedArgs:     args1,
			repeatable:      true,
			apply:           textListSetter(func(s *blockScope) *[]Text { return &s.settings.JWT.KeyRequests }),
		},
		{
			name:            "auth_jwt_key_cache",
			allowedContexts: inHTTPServerLocation,
			allowedArgs:     args1,
			apply:           msecSetter(func(s *blockScope) *time.Duration { return &s.settings.JWT.KeyCache }),
			supportNote:     "applies only to keys from auth_jwt_key_request; keys from a file are cached until the file changes",
		},
		httpDirectiveSpec("auth_jwt_leeway", args1, msecSetter(func(s *blockScope) *time.Duration { return &s.settings.JWT.Leeway })),
		{
			name:            "auth_jwt_require",
			allowedContexts: inHTTPServerLocation | InLimitExcept,
			allowedArgs:     args1OrMore,
			repeatable:      true,
			apply: func(s *blockScope, d *Directive) error {
				r, err := parseAuthRequirement(d, 401, 401, 403)
				appendOverridingInherited(s, d.Name, &s.settings.JWT.Require, r)
				return err
			},
		},
		{name: "auth_jwt_claim_set", allowedContexts: InHTTP, allowedArgs: args2OrMore, repeatable: true, apply: setJWTVariable},
		{name: "auth_jwt_header_set", allowedContexts: InHTTP, allowedArgs: args2OrMore, repeatable: true, apply: setJWTVariable},
		{
			name:            "auth_require",
			allowedContexts: inHTTPServerLocation | InLimitExcept,
			allowedArgs:     args1OrMore,
			repeatable:      true,
			apply: func(s *blockScope, d *Directive) error {
				if len(d.Args) == 1 && d.Args[0] == "off" {
					appendOverridingInherited[AuthRequirement](s, d.Name, &s.settings.Require)
					return nil
				}
				r, err := parseAuthRequirement(d, 403, 400, 599)
				appendOverridingInherited(s, d.Name, &s.settings.Require, r)
				return err
			},
		},
	}
}

func setJWT(s *blockScope, d *Directive) error {
	s.settings.JWT.Realm = d.argText(0)
	s.settings.JWT.Token = Text{}
	if len(d.Args) == 2 {
		token, ok := strings.CutPrefix(d.Args[1], "token=")
		if !ok || !strings.HasPrefix(token, "$") {
			return invalidParam(d, d.Args[1])
		}
		s.settings.JWT.Token = Text{Value: token, Pos: d.Pos}
		d.argsWithVars = append(d.argsWithVars, s.settings.JWT.Token)
	}
	return nil
}

// parseAuthRequirement parses the arguments of auth_require or auth_jwt_require: "value... [error=CODE]". CODE defaults
// to status and must be from minVal to maxVal. If maxVal is 403, only minVal and maxVal themselves are allowed.
func parseAuthRequirement(d *Directive, status, minVal, maxVal int) (AuthRequirement, error) {
	r := AuthRequirement{Status: status}
	for i, a := range d.Args {
		if code, ok := strings.CutPrefix(a, "error="); ok {
			n, ok := parseNumber(code)
			allowed := minVal <= n && n <= maxVal
			if maxVal == 403 { // 401 or 403, but not 402
				allowed = n == minVal || n == maxVal
			}
			if !ok || !allowed {
				return r, invalidParam(d, a)
			}
			r.Status = n
			continue
		}
		if !strings.HasPrefix(a, "$") {
			return r, d.Pos.Errorf(`invalid value "%s", it must begin with a variable`, a)
		}
		r.Values = append(r.Values, d.argText(i))
	}
	if len(r.Values) == 0 {
		return r, d.Pos.Errorf(`no value in "%s" directive`, d.Name)
	}
	return r, nil
}

func setJWTVariable(s *blockScope, d *Directive) error {
	d.namesVariables = true
	name, ok := strings.CutPrefix(d.Args[0], "$")
	if !ok || name == "" {
		return d.Pos.Errorf(`invalid variable name "%s"`, d.Args[0])
	}
	s.httpBlock.JWTVariables = append(s.httpBlock.JWTVariables, JWTVariable{
		Pos: d.Pos, Name: name, Path: d.Args[1:], Header: d.Name == "auth_jwt_header_set",
	})
	return nil
}
