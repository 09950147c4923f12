package filter

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// userID is the value of the userid cookie, in nginx's format: the issuing server or service, the time, and a part that
// is unique within that second. nginx uses a counter for that part; weir uses random bytes, so that nodes need no
// coordination.
type userID [16]byte

// encodedUserIDLen is the length of a userID in base64 without the "==" padding. In the cookie, the userid_mark
// character may replace the first "=".
const encodedUserIDLen = 22

// UserIDSettingsProvider is a request.Location that provides the userid settings.
type UserIDSettingsProvider interface{ UserID() *config.UserID }

// uidVariables computes $uid_set from $uid_got and $uid_reset.
type uidVariables struct {
	uidGotVar variable.Getter
	variables *variable.Table // used to look up $uid_reset per request, because a map may redefine it
}

// AddUserIDVariables registers $uid_got, $uid_set and $uid_reset.
func AddUserIDVariables(t *variable.Table) {
	slot := t.NewSlot()
	reset := func(s variable.Source) ([]byte, bool) { return s.CachedVar(slot).Value, true }
	t.Add(variable.Variable{
		Name: "uid_reset",
		Get:  reset,
		Set:  func(s variable.Source, value []byte) { *s.CachedVar(slot) = variable.CachedValue{Value: value} },
	})
	got := t.AddCached("uid_got", func(s variable.Source) ([]byte, bool) {
		r := s.(*request.Request)
		site, ok := r.Location.(UserIDSettingsProvider)
		if !ok || site.UserID().Mode == config.UserIDOff {
			return nil, false
		}
		if id, ok := idFromCookie(r, site.UserID()); ok {
			return id.format(r, site.UserID()), true
		}
		return nil, false
	})
	i := &uidVariables{got, t}
	t.AddCachedWithCycleGuard("uid_set", func(s variable.Source) ([]byte, bool) { return i.uidSetVar(s.(*request.Request)) })
}

func idFromCookie(r *request.Request, conf *config.UserID) (id userID, ok bool) {
	value, ok := r.Cookie(conf.CookieName())
	if !ok {
		return id, false
	}
	msg := "client sent too short userid cookie"
	if len(value) >= encodedUserIDLen {
		_, err := base64.RawStdEncoding.Decode(id[:], value[:encodedUserIDLen])
		if err == nil {
			return id, binary.LittleEndian.Uint32(id[12:]) != 0
		}
		msg = "client sent invalid userid cookie"
	}
	header, _ := r.Header.Get(request.HeaderCookie)
	r.LogError(errorlog.Error, fmt.Sprintf(`%s "%s"`, msg, header))
	return id, false
}

// uidSetVar returns the value of $uid_set, or false if the cookie does not change.
func (i *uidVariables) uidSetVar(r *request.Request) ([]byte, bool) {
	site, ok := r.Location.(UserIDSettingsProvider)
	if !ok || site.UserID().Mode < config.UserIDV1 {
		return nil, false
	}
	conf := site.UserID()
	got, known := i.uidGotVar(r)
	v, _ := i.variables.Find("uid_reset")
	reset, _ := v.Get(r)
	if known && !variable.IsTrue(reset) {
		cookie, _ := r.Cookie(conf.CookieName())
		if conf.Mark == "" || (len(cookie) > encodedUserIDLen+1 && string(cookie[encodedUserIDLen:encodedUserIDLen+2]) == conf.Mark+"=") {
			return nil, false
		}
		return got, true
	}
	if known && string(reset) == "log" {
		r.LogError(errorlog.Notice, fmt.Sprintf(`userid cookie "%s" was reset`, got))
	}
	id := newUserID(r, conf)
	return id.format(r, conf), true
}

func newUserID(r *request.Request, conf *config.UserID) (id userID) {
	_, _ = rand.Read(id[8:]) // crypto/rand.Read never fails
	now := uint32(time.Now().Unix())
	if conf.Mode == config.UserIDV1 {
		if conf.Service != nil {
			binary.LittleEndian.PutUint32(id[:], uint32(*conf.Service))
		}
		binary.LittleEndian.PutUint32(id[4:], now)
		id[12] = 1 // cookie format version
		return id
	}
	if conf.Service != nil {
		binary.BigEndian.PutUint32(id[:], uint32(*conf.Service))
	} else if local := r.Conn.Local.Addr(); local.IsValid() {
		address := local.As16()
		copy(id[:4], address[12:])
	}
	binary.BigEndian.PutUint32(id[4:], now)
	id[15] = 2
	return id
}

// format returns the ID as the variables show it: the cookie name, "=" and four 32-bit numbers in hex.
func (id *userID) format(r *request.Request, conf *config.UserID) []byte {
	out := append(append(r.Arena().Scratch(), conf.CookieName()...), '=')
	for i := 0; i < len(id); i += 4 {
		out = fmt.Appendf(out, "%08X", binary.LittleEndian.Uint32(id[i:]))
	}
	return r.Arena().CommitScratch(out)
}

// parseUserID parses a user ID in the "name=hex" form of $uid_got and $uid_set.
func parseUserID(text []byte) (id userID) {
	if _, err := hex.Decode(id[:], text[len(text)-2*len(id):]); err != nil {
		return userID{}
	}
	for i := 0; i < len(id); i += 4 {
		binary.LittleEndian.PutUint32(id[i:], binary.BigEndian.Uint32(id[i:]))
	}
	return id
}

// newUserIDFilter returns the filter for userid, which sets the cookie from $uid_set.
func newUserIDFilter(conf *config.Settings, table *variable.Table) (f Filter, err error) {
	u := &conf.UserID
	if u.Mode < config.UserIDV1 {
		return f, nil
	}
	uidSet, err := table.Lookup("uid_set")
	if err != nil {
		return f, err
	}
	f.FilterHeader = func(r *request.Request) {
		if text, ok := uidSet.Get(r); ok {
			r.Response.Add("Set-Cookie", r.Arena().CommitScratch(appendUserIDCookie(r.Arena().Scratch(), u, parseUserID(text))))
			if u.P3P != "" {
				r.Response.Add("P3P", []byte(u.P3P))
			}
		}
	}
	return f, nil
}

func appendUserIDCookie(dst []byte, u *config.UserID, id userID) []byte {
	dst = base64.StdEncoding.AppendEncode(append(append(dst, u.CookieName()...), '='), id[:])
	if u.Mark != "" {
		dst[len(dst)-2] = u.Mark[0]
	}
	if u.ExpiresMax {
		dst = append(dst, "; expires=Thu, 31-Dec-37 23:55:55 GMT"...)
	} else if u.Expires > 0 {
		dst = http1.AppendCookieDate(append(dst, "; expires="...), time.Now().Add(u.Expires))
	}
	if u.Domain != "" {
		dst = append(append(dst, "; domain="...), u.Domain...)
	}
	dst = append(append(dst, "; path="...), u.CookiePath()...)
	for _, flag := range [...]struct {
		bit  config.UserIDFlags
		text string
	}{
		{config.UserIDSecure, "; secure"}, {config.UserIDHTTPOnly, "; httponly"}, {config.UserIDSameSiteStrict, "; samesite=strict"},
		{config.UserIDSameSiteLax, "; samesite=lax"}, {config.UserIDSameSiteNone, "; samesite=none"},
	} {
		if u.Flags&flag.bit != 0 {
			dst = append(dst, flag.text...)
		}
	}
	return dst
}
