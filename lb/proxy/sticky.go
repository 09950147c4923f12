package proxy

import (
	"strconv"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// Sticky says how to read and set a target's sticky IDs. The target's pool interprets them.
type Sticky struct {
	lookup, create []*variable.Template // in each list the first non-empty value is used
	afterHeader    bool
	cookie         *stickyCookie // nil unless weir sets the cookie
}

// stickyCookie is the cookie that identifies a client's server.
type stickyCookie struct {
	requestValue variable.Getter // reads the cookie from the request
	name         []byte          // including "="
	hasExpiry    bool
	expires      time.Duration // valid if hasExpiry; 0 if forever
	forever      bool
	domain       *variable.Template
	sameSite     *variable.Template
	flags        []byte
	path         []byte
}

// NewSticky compiles a sticky directive. It returns nil if there is none.
func NewSticky(t *variable.Table, conf *config.Sticky) (*Sticky, error) {
	c := compiler{table: t}
	s := &Sticky{afterHeader: conf.Learn.AfterHeader}
	switch conf.Kind {
	case config.NotSticky:
		return nil, nil
	case config.StickyCookieKind:
		presented, err := t.Lookup("cookie_" + conf.Cookie.Name)
		if err != nil {
			return nil, conf.Pos.Errorf("%v", err)
		}
		s.cookie = c.stickyCookie(&conf.Cookie)
		s.cookie.requestValue = presented.Get
	}
	for _, x := range conf.Lookup {
		s.lookup = append(s.lookup, c.text(x))
	}
	for _, x := range conf.Learn.Create {
		s.create = append(s.create, c.text(x))
	}
	return s, c.err
}

func (c *compiler) stickyCookie(conf *config.StickyCookie) *stickyCookie {
	k := &stickyCookie{
		name: []byte(conf.Name + "="), hasExpiry: conf.Lasts, expires: conf.Expires, forever: conf.Forever,
		domain: c.text(conf.Domain), sameSite: c.text(conf.SameSite),
	}
	if conf.HTTPOnly {
		k.flags = append(k.flags, "; httponly"...)
	}
	if conf.Secure {
		k.flags = append(k.flags, "; secure"...)
	}
	if conf.Path != "" {
		k.path = []byte("; path=" + conf.Path)
	}
	return k
}

func firstNonEmpty(texts []*variable.Template, r *request.Request) []byte {
	for _, t := range texts {
		if v := t.Value(r); len(v) > 0 {
			return v
		}
	}
	return nil
}

// readSticky binds the request to the peer that its sticky ID names, if any.
func (x *fetch) readSticky() {
	s := x.sticky
	if s == nil {
		return
	}
	if s.cookie != nil {
		x.stickyID, _ = s.cookie.requestValue(x.r)
	} else {
		x.stickyID = firstNonEmpty(s.lookup, x.r)
	}
	x.epoch = time.Now().UnixNano() - x.Now
	x.Pool.BindSticky(&x.Args, &x.stickyState, x.stickyID, x.wallTime().Unix())
}

// wallTime returns x.Now as wall-clock time. It is valid only for sticky upstreams.
func (x *fetch) wallTime() time.Time { return time.Unix(0, x.epoch+x.Now) }

// bindSticky records the responding peer in the cookie or the session table. Failed attempts create no binding.
func (x *fetch) bindSticky() {
	switch s := x.sticky; {
	case s == nil:
	case s.cookie != nil:
		x.setCookie(s.cookie)
	case s.afterHeader || x.Pool.IsReplica(): // the client may reach the other process before the response has ended
		x.learnSession()
	}
}

// bindStickyAtEnd is bindSticky for sessions that are learned after the response has ended.
func (x *fetch) bindStickyAtEnd() {
	if s := x.sticky; s != nil && s.cookie == nil && !s.afterHeader {
		x.learnSession()
	}
}

// learnSession binds the session that the response created, or else the request's session, to the peer.
func (x *fetch) learnSession() {
	id, create := firstNonEmpty(x.sticky.create, x.r), true
	if len(id) == 0 {
		id, create = x.stickyID, false
	}
	x.Pool.Learn(&x.Args, id, create, x.wallTime().UnixNano())
}

// setCookie adds the sticky cookie to the response, with attributes in nginx's order.
func (x *fetch) setCookie(k *stickyCookie) {
	r := x.r
	domain, sameSite := k.domain.Value(r), k.sameSiteOf(r)
	now := x.wallTime()
	out := append(r.Arena().Scratch(), k.name...)
	if out = x.Pool.AppendID(out, &x.Args, &x.stickyState, now.Unix()); len(out) == len(k.name) {
		return // the cluster's keys have not arrived yet
	}
	switch {
	case k.forever:
		out = append(out, "; expires=Thu, 31-Dec-37 23:55:55 GMT; max-age=315360000"...)
	case k.hasExpiry:
		out = append(out, "; expires="...)
		out = http1.AppendCookieDate(out, now.Add(k.expires))
		out = append(out, "; max-age="...)
		out = strconv.AppendInt(out, int64(k.expires/time.Second), 10)
	}
	if len(domain) > 0 {
		out = append(append(out, "; domain="...), domain...)
	}
	out = append(out, k.flags...)
	if len(sameSite) > 0 {
		out = append(append(out, "; samesite="...), sameSite...)
	}
	out = append(out, k.path...)
	r.Response.Add("Set-Cookie", r.Arena().Commit(out))
}

// sameSiteOf returns the SameSite value. An invalid value from a variable becomes "strict".
func (k *stickyCookie) sameSiteOf(r *request.Request) []byte {
	v := k.sameSite.Value(r)
	if _, static := k.sameSite.Static(); static || len(v) == 0 {
		return v
	}
	for _, known := range []string{"strict", "lax", "none"} {
		if request.EqualFold(v, []byte(known)) {
			return v
		}
	}
	r.Logf(errorlog.Debug, "sticky: invalid cookie samesite value %q", v)
	return []byte("strict")
}
