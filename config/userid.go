package config

import (
	"cmp"
	"time"
)

// UserID holds the userid* directives, which set a cookie that identifies returning clients.
type UserID struct {
	Mode       UserIDMode
	Name       string // cookie name; CookieName applies the default
	Domain     string
	Path       string // cookie path; CookiePath applies the default
	Expires    time.Duration
	ExpiresMax bool   // userid_expires max
	P3P        string // value of the P3P header; optional
	Mark       string // userid_mark: optional character in the cookie value, to distinguish it from cookies issued earlier
	Flags      UserIDFlags
	Service    *int // userid_service number; if nil, the server's IP address is used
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
	UserIDLog            // "userid log": read the cookie but do not set it
	UserIDV1
	UserIDOn
)

// UserIDFlags is a set of cookie flags.
type UserIDFlags uint16

// Values of userid_flags.
const (
	UserIDSecure UserIDFlags = 1 << iota
	UserIDHTTPOnly
	UserIDSameSiteStrict
	UserIDSameSiteLax
	UserIDSameSiteNone
)

func userIDDirectives() []directiveSpec {
	return []directiveSpec{
		httpDirectiveSpec("userid", args1, enumSetter(func(s *blockScope) *UserIDMode { return &s.settings.UserID.Mode },
			keywordValue[UserIDMode]{"off", UserIDOff}, keywordValue[UserIDMode]{"log", UserIDLog},
			keywordValue[UserIDMode]{"v1", UserIDV1}, keywordValue[UserIDMode]{"on", UserIDOn})),
		httpDirectiveSpec("userid_name", args1, stringSetter(func(s *blockScope) *string { return &s.settings.UserID.Name })),
		httpDirectiveSpec("userid_domain", args1, optionalStringSetter("none", func(s *blockScope) *string { return &s.settings.UserID.Domain })),
		httpDirectiveSpec("userid_path", args1, stringSetter(func(s *blockScope) *string { return &s.settings.UserID.Path })),
		httpDirectiveSpec("userid_p3p", args1, optionalStringSetter("none", func(s *blockScope) *string { return &s.settings.UserID.P3P })),
		httpDirectiveSpec("userid_expires", args1, setUserIDExpires),
		httpDirectiveSpec("userid_mark", args1, setUserIDMark),
		httpDirectiveSpec("userid_flags", args1OrMore, bitmaskSetter(func(s *blockScope) *UserIDFlags { return &s.settings.UserID.Flags },
			keywordValue[UserIDFlags]{"off", 0}, keywordValue[UserIDFlags]{"secure", UserIDSecure}, keywordValue[UserIDFlags]{"httponly", UserIDHTTPOnly},
			keywordValue[UserIDFlags]{"samesite=strict", UserIDSameSiteStrict}, keywordValue[UserIDFlags]{"samesite=lax", UserIDSameSiteLax},
			keywordValue[UserIDFlags]{"samesite=none", UserIDSameSiteNone})),
		httpDirectiveSpec("userid_service", args1, func(s *blockScope, d *Directive) error {
			s.settings.UserID.Service = new(int)
			return numberSetter(func(s *blockScope) *int { return s.settings.UserID.Service })(s, d)
		}),
	}
}

func setUserIDExpires(s *blockScope, d *Directive) error {
	u := &s.settings.UserID
	u.Expires = 0
	u.ExpiresMax = d.Args[0] == "max"
	if u.ExpiresMax || d.Args[0] == "off" {
		return nil
	}
	return secondsSetter(func(s *blockScope) *time.Duration { return &s.settings.UserID.Expires })(s, d)
}

func setUserIDMark(s *blockScope, d *Directive) error {
	mark := d.Args[0]
	switch {
	case mark == "off":
		mark = ""
	case len(mark) != 1 || (mark != "=" && (mark == "_" || !isAlnumUnderscore(mark))):
		return directiveError(d, `value must be "off" or a single letter, digit or "="`)
	}
	s.settings.UserID.Mark = mark
	return nil
}
