package config

import (
	"strings"
	"time"
)

// JWT holds the auth_jwt settings.
type JWT struct {
	Realm    Text // "off" disables JWT authentication
	Token    Text // source of the token; the Authorization header if zero
	Type     JWTType
	KeyFiles []Text // absolute unless they begin with a variable
	KeyPaths []Text // subrequest URIs (auth_jwt_key_request)
	KeyCache time.Duration
	Leeway   time.Duration
	Require  []Require
}

// JWTType is the value of auth_jwt_type.
type JWTType uint8

// Values of auth_jwt_type.
const (
	JWTSigned JWTType = iota
	JWTEncrypted
	JWTNested // signed, then encrypted
)

// Require is one auth_require or auth_jwt_require: all values must be true.
type Require struct {
	Values []Text
	Status int // response status on failure
}

// JWTVariable is one auth_jwt_claim_set or auth_jwt_header_set.
type JWTVariable struct {
	Pos    Pos
	Name   string   // without $
	Path   []string // member names from the root of the JSON object
	Header bool     // read from the token's header instead of its claims
}

func jwtDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "auth_jwt", contexts: inHTTPAll | InLimitExcept, args: args1 | args2, set: setJWT},
		{name: "auth_jwt_type", contexts: inHTTPAll | InLimitExcept, args: args1, set: enum(func(s *scope) *JWTType { return &s.settings.JWT.Type },
			keyword[JWTType]{"signed", JWTSigned}, keyword[JWTType]{"encrypted", JWTEncrypted}, keyword[JWTType]{"nested", JWTNested})},
		{name: "auth_jwt_key_file", contexts: inHTTPAll | InLimitExcept, args: args1, repeatable: true, set: func(s *scope, d *Directive) error {
			appendList(s, d.Name, &s.settings.JWT.KeyFiles, s.confFileName(d))
			return nil
		}},
		{name: "auth_jwt_key_request", contexts: inHTTPAll | InLimitExcept, args: args1, repeatable: true, set: texts(func(s *scope) *[]Text { return &s.settings.JWT.KeyPaths })},
		{name: "auth_jwt_key_cache", contexts: inHTTPAll, args: args1, set: msec(func(s *scope) *time.Duration { return &s.settings.JWT.KeyCache }),
			reason: "of keys by request; those in files are kept as long as the file stays the same"},
		{name: "auth_jwt_leeway", contexts: inHTTPAll, args: args1, set: msec(func(s *scope) *time.Duration { return &s.settings.JWT.Leeway })},
		{name: "auth_jwt_require", contexts: inHTTPAll | InLimitExcept, args: argsMore1, repeatable: true, set: func(s *scope, d *Directive) error {
			r, err := parseRequire(d, 401, 401, 403)
			appendList(s, d.Name, &s.settings.JWT.Require, r)
			return err
		}},
		{name: "auth_jwt_claim_set", contexts: InHTTP, args: argsMore2, repeatable: true, set: setJWTVariable},
		{name: "auth_jwt_header_set", contexts: InHTTP, args: argsMore2, repeatable: true, set: setJWTVariable},
		{name: "auth_require", contexts: inHTTPAll | InLimitExcept, args: argsMore1, repeatable: true, set: func(s *scope, d *Directive) error {
			if len(d.Args) == 1 && d.Args[0] == "off" {
				appendList[Require](s, d.Name, &s.settings.Require)
				return nil
			}
			r, err := parseRequire(d, 403, 400, 599)
			appendList(s, d.Name, &s.settings.Require, r)
			return err
		}},
	}
}

func setJWT(s *scope, d *Directive) error {
	s.settings.JWT.Realm, s.settings.JWT.Token = d.text(0), Text{}
	if len(d.Args) == 2 {
		token, ok := strings.CutPrefix(d.Args[1], "token=")
		if !ok || !strings.HasPrefix(token, "$") {
			return d.Pos.Errorf(`invalid parameter "%s"`, d.Args[1])
		}
		s.settings.JWT.Token = Text{Value: token, Pos: d.Pos}
		d.texts = append(d.texts, s.settings.JWT.Token)
	}
	return nil
}

// parseRequire parses "value... [error=status]". The status must lie between minVal and maxVal; if maxVal is 403, it
// must equal one of them.
func parseRequire(d *Directive, status, minVal, maxVal int) (Require, error) {
	r := Require{Status: status}
	for i, a := range d.Args {
		if code, ok := strings.CutPrefix(a, "error="); ok {
			n, ok := parseNumber(code)
			if !ok || n < minVal || n > maxVal || maxVal == 403 && n != minVal && n != maxVal {
				return r, d.Pos.Errorf(`invalid parameter "%s"`, a)
			}
			r.Status = n
			continue
		}
		if !strings.HasPrefix(a, "$") {
			return r, d.Pos.Errorf(`invalid value "%s": it does not begin with a variable`, a)
		}
		r.Values = append(r.Values, d.text(i))
	}
	if len(r.Values) == 0 {
		return r, d.Pos.Errorf(`no value in "%s" directive`, d.Name)
	}
	return r, nil
}

func setJWTVariable(s *scope, d *Directive) error {
	name, ok := strings.CutPrefix(d.Args[0], "$")
	if !ok || name == "" {
		return d.Pos.Errorf(`invalid variable name "%s"`, d.Args[0])
	}
	s.http.JWTVariables = append(s.http.JWTVariables, JWTVariable{
		Pos: d.Pos, Name: name, Path: d.Args[1:], Header: d.Name == "auth_jwt_header_set",
	})
	return nil
}
