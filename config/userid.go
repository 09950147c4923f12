package config

import (
	"cmp"
	"time"
)

// UserID holds the userid* directives, which set a cookie that identifies returning clients.
type UserID struct {
	Mode    UserIDMode
	Name    string // see CookieName
	Domain  string
	Path    string // see CookiePath
	Expires time.Duration
	Forever bool   // userid_expires max
	P3P     string // value of the P3P header; optional
	Mark    string // character that distinguishes current cookies from older ones; optional
	Flags   UserIDFlags
	Service *int // service ID; the server's address if nil
}

// CookieName returns the cookie's name, "uid" by default.
func (u *UserID) CookieName() string { return cmp.Or(u.Name, "uid") }

// CookiePath returns the cookie's path, "/" by default.
func (u *UserID) CookiePath() string { return cmp.Or(u.Path, "/") }

// UserIDMode is the value of userid.
type UserIDMode uint8

// Values of userid.
const (
	UserIDOff UserIDMode = iota
	UserIDLog            // cookies are read, not set
	UserIDV1
	UserIDOn
)

// UserIDFlags is a set of cookie flags.
type UserIDFlags uint16

// Values of userid_flags.
const (
	UserIDSecure UserIDFlags = 1 << iota
	UserIDHTTPOnly
	UserIDStrict
	UserIDLax
	UserIDCrossSite
)

func userIDDirectives() []directiveSpec {
	spec := func(name string, a argSpec, set setter) directiveSpec {
		return directiveSpec{name: name, contexts: inHTTPAll, args: a, set: set}
	}
	// stringOrNone returns a string setter that treats "none" as empty.
	stringOrNone := func(at func(*scope) *string) setter {
		return func(s *scope, d *Directive) error {
			if *at(s) = d.Args[0]; d.Args[0] == "none" {
				*at(s) = ""
			}
			return nil
		}
	}
	return []directiveSpec{
		spec("userid", args1, enum(func(s *scope) *UserIDMode { return &s.settings.UserID.Mode },
			keyword[UserIDMode]{"off", UserIDOff}, keyword[UserIDMode]{"log", UserIDLog}, keyword[UserIDMode]{"v1", UserIDV1}, keyword[UserIDMode]{"on", UserIDOn})),
		spec("userid_name", args1, str(func(s *scope) *string { return &s.settings.UserID.Name })),
		spec("userid_domain", args1, stringOrNone(func(s *scope) *string { return &s.settings.UserID.Domain })),
		spec("userid_path", args1, str(func(s *scope) *string { return &s.settings.UserID.Path })),
		spec("userid_p3p", args1, stringOrNone(func(s *scope) *string { return &s.settings.UserID.P3P })),
		spec("userid_expires", args1, setUserIDExpires),
		spec("userid_mark", args1, setUserIDMark),
		spec("userid_flags", argsMore1, bitmask(func(s *scope) *UserIDFlags { return &s.settings.UserID.Flags },
			keyword[UserIDFlags]{"off", 0}, keyword[UserIDFlags]{"secure", UserIDSecure}, keyword[UserIDFlags]{"httponly", UserIDHTTPOnly},
			keyword[UserIDFlags]{"samesite=strict", UserIDStrict}, keyword[UserIDFlags]{"samesite=lax", UserIDLax}, keyword[UserIDFlags]{"samesite=none", UserIDCrossSite})),
		spec("userid_service", args1, func(s *scope, d *Directive) error {
			s.settings.UserID.Service = new(int)
			return number(func(s *scope) *int { return s.settings.UserID.Service })(s, d)
		}),
	}
}

func setUserIDExpires(s *scope, d *Directive) error {
	u := &s.settings.UserID
	u.Expires, u.Forever = 0, d.Args[0] == "max"
	if u.Forever || d.Args[0] == "off" {
		return nil
	}
	return sec(func(s *scope) *time.Duration { return &s.settings.UserID.Expires })(s, d)
}

func setUserIDMark(s *scope, d *Directive) error {
	mark := d.Args[0]
	switch {
	case mark == "off":
		mark = ""
	case len(mark) != 1 || mark != "=" && (mark == "_" || !isWord(mark)):
		return directiveError(d, `value must be "off" or a single letter, digit or "="`)
	}
	s.settings.UserID.Mark = mark
	return nil
}
