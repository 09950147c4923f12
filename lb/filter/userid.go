package filter

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// clientID is what a client is known again by, in nginx's form: the server or
// service that made it, the time, and what tells it from others of that second.
// nginx counts for the last; here it is random, so that nodes need not agree.
type clientID [16]byte

// encodedID is how long one is in base64 without "==", in place of which the
// cookie may have a mark and "=".
const encodedID = 22

// UserIDSite is a request.Site that knows the settings of `userid`.
type UserIDSite interface{ UserID() *config.UserID }

// identity finds out who a client is, by $uid_got and $uid_reset.
type identity struct {
	got   variable.Getter
	table *variable.Table // a map may redefine $uid_reset later
}

// AddVariables adds the variables of filters.
func AddVariables(t *variable.Table) {
	slot := t.NewSlot()
	reset := func(s variable.Source) ([]byte, bool) { return s.Memo(slot).Value, true }
	t.Add(variable.Variable{Name: "uid_reset", Get: reset, Set: func(s variable.Source, value []byte) { *s.Memo(slot) = variable.Memo{Value: value} }})
	got := t.AddCached("uid_got", func(s variable.Source) ([]byte, bool) {
		r := s.(*request.Request)
		site, ok := r.Site.(UserIDSite)
		if !ok || site.UserID().Mode == config.UserIDOff {
			return nil, false
		}
		id, ok := sentID(r, site.UserID())
		if !ok {
			return nil, false
		}
		return id.text(r, site.UserID()), true
	})
	i := &identity{got, t}
	t.AddDerived("uid_set", func(s variable.Source) ([]byte, bool) { return i.toSet(s.(*request.Request)) })
}

// sentID reads the cookie that the client brings.
func sentID(r *request.Request, conf *config.UserID) (id clientID, ok bool) {
	value, ok := r.Cookie(conf.CookieName())
	if !ok {
		return id, false
	}
	complaint := "client sent too short userid cookie"
	if len(value) >= encodedID {
		_, err := base64.RawStdEncoding.Decode(id[:], value[:encodedID])
		if err == nil {
			return id, binary.LittleEndian.Uint32(id[12:]) != 0
		}
		complaint = "client sent invalid userid cookie"
	}
	field, _ := r.Head.Get(request.FieldCookie)
	r.LogError(errorlog.Error, fmt.Sprintf(`%s "%s"`, complaint, field))
	return id, false
}

// toSet is what the client's cookie becomes; nothing where it stays.
func (i *identity) toSet(r *request.Request) ([]byte, bool) {
	site, ok := r.Site.(UserIDSite)
	if !ok || site.UserID().Mode < config.UserIDV1 {
		return nil, false
	}
	conf := site.UserID()
	got, known := i.got(r)
	v, _ := i.table.Find("uid_reset")
	reset, _ := v.Get(r)
	if known && !variable.True(reset) {
		cookie, _ := r.Cookie(conf.CookieName())
		if conf.Mark == "" || len(cookie) > encodedID+1 && string(cookie[encodedID:encodedID+2]) == conf.Mark+"=" {
			return nil, false
		}
		return got, true
	}
	if known && string(reset) == "log" {
		r.LogError(errorlog.Notice, fmt.Sprintf(`userid cookie "%s" was reset`, got))
	}
	id := newID(r, conf)
	return id.text(r, conf), true
}

func newID(r *request.Request, conf *config.UserID) (id clientID) {
	_, _ = rand.Read(id[8:]) // which never fails
	now := uint32(time.Now().Unix())
	if conf.Mode == config.UserIDV1 {
		if conf.Service != nil {
			binary.LittleEndian.PutUint32(id[:], uint32(*conf.Service))
		}
		binary.LittleEndian.PutUint32(id[4:], now)
		id[12] = 1 // the version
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

// text writes the ID as the variables have it: as four numbers of 32 bits.
func (id *clientID) text(r *request.Request, conf *config.UserID) []byte {
	out := append(append(r.Arena().Take(), conf.CookieName()...), '=')
	for i := 0; i < len(id); i += 4 {
		out = fmt.Appendf(out, "%08X", binary.LittleEndian.Uint32(id[i:]))
	}
	return r.Arena().Keep(out)
}

// parseID reads what text wrote.
func parseID(text []byte) (id clientID) {
	if _, err := hex.Decode(id[:], text[len(text)-2*len(id):]); err != nil {
		return clientID{}
	}
	for i := 0; i < len(id); i += 4 {
		binary.LittleEndian.PutUint32(id[i:], binary.BigEndian.Uint32(id[i:]))
	}
	return id
}

// userID is the filter that sends the cookie of `userid`, which is what $uid_set
// tells.
func userID(conf *config.Location, table *variable.Table) (f Filter, err error) {
	u := &conf.UserID
	if u.Mode < config.UserIDV1 {
		return f, nil
	}
	toSet, err := table.Lookup("uid_set")
	if err != nil {
		return f, err
	}
	f.Head = func(r *request.Request) {
		if text, ok := toSet.Get(r); ok {
			r.Reply.Add("Set-Cookie", r.Arena().Keep(appendUserID(r.Arena().Take(), u, parseID(text))))
			if u.P3P != "" {
				r.Reply.Add("P3P", []byte(u.P3P))
			}
		}
	}
	return f, nil
}

func appendUserID(dst []byte, u *config.UserID, id clientID) []byte {
	dst = base64.StdEncoding.AppendEncode(append(append(dst, u.CookieName()...), '='), id[:])
	if u.Mark != "" {
		dst[len(dst)-2] = u.Mark[0]
	}
	if u.Forever {
		dst = append(dst, "; expires=Thu, 31-Dec-37 23:55:55 GMT"...)
	} else if u.Expires > 0 {
		dst = http1.AppendCookieDate(append(dst, "; expires="...), time.Now().Add(u.Expires))
	}
	if u.Domain != "" {
		dst = append(append(dst, "; domain="...), u.Domain...)
	}
	dst = append(append(dst, "; path="...), u.CookiePath()...)
	for _, flag := range [...]struct {
		is   config.UserIDFlags
		text string
	}{
		{config.UserIDSecure, "; secure"}, {config.UserIDHTTPOnly, "; httponly"}, {config.UserIDStrict, "; samesite=strict"},
		{config.UserIDLax, "; samesite=lax"}, {config.UserIDCrossSite, "; samesite=none"},
	} {
		if u.Flags&flag.is != 0 {
			dst = append(dst, flag.text...)
		}
	}
	return dst
}
