package lb

import (
	"fmt"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/lb/upstream"
)

// sessionZone is a sticky learn zone. It survives reloads as long as it belongs to the same upstream.
type sessionZone struct {
	conf     *config.StickyLearn
	upstream config.UpstreamKey
	table    *upstream.Sessions
}

// loadStickyKeys reads the sticky_key files. The first key encrypts; the others only decrypt.
func (c *compiler) loadStickyKeys(files []config.StickyKey) error {
	if len(files) == 0 {
		return nil
	}
	var list []upstream.Key
	for i, f := range files {
		key, err := c.readKey(f.File)
		if err != nil {
			return f.Pos.Errorf("%v", err)
		}
		if key.State = upstream.KeyRetiring; i == 0 {
			key.State = upstream.KeyActive
		}
		list = append(list, key)
	}
	keys, err := upstream.NewKeyRing(list)
	if err != nil {
		return files[0].Pos.Errorf("%v", err)
	}
	c.g.keys = keys
	return nil
}

func (c *compiler) readKey(file string) (key upstream.Key, err error) {
	text, err := c.files.Read(file)
	if err != nil {
		return key, fmt.Errorf("open() %q failed (%w)", file, errno.Of(err))
	}
	if len(text) != upstream.KeySize { // otherwise it is the raw key
		text, err = config.PlainText(text)
	}
	if err == nil {
		key.Secret, err = upstream.ParseKey(text)
	}
	if err != nil {
		return key, fmt.Errorf("sticky key %q: %w", file, err)
	}
	key.ID = upstream.KeyID(&key.Secret)
	return key, nil
}

// compileSticky compiles an upstream's session persistence.
func (c *compiler) compileSticky(u *config.Upstream) upstream.Sticky {
	conf := &u.Sticky
	out := upstream.Sticky{Cookie: conf.Cookie.Name, Lifetime: conf.Cookie.Expires}
	switch conf.Kind {
	case config.StickyCookieKind:
		out.Kind, out.Keys, out.AcceptPlain = upstream.StickyCookie, &c.b.keys.active, c.acceptsNginxIDs(u)
		out.AwaitKey = c.b.keys.awaitMissing
	case config.StickyRouteKind:
		out.Kind = upstream.StickyRoute
	case config.StickyLearnKind:
		out.Kind = upstream.StickyLearn
		out.Sessions = c.sessionTable(u)
		if conf.Learn.Sync {
			out.QueryCluster = c.b.publisher.remoteLookup(conf.Learn.Zone)
		}
	}
	return out
}

// acceptsNginxIDs reports whether nginx's unencrypted server IDs are also accepted in sticky cookies.
func (c *compiler) acceptsNginxIDs(u *config.Upstream) bool {
	mode := u.StickyAcceptNginx
	if mode == config.FlagDefault {
		mode = c.g.conf.HTTP.StickyAcceptNginx
	}
	return mode == config.FlagOn
}

// sessionTable returns a zone's session table, reusing the active one if possible.
func (c *compiler) sessionTable(u *config.Upstream) *upstream.Sessions {
	l := &u.Sticky.Learn
	s := &sessionZone{conf: l, upstream: u.Key()}
	if before := c.oldSessions[l.Zone]; before != nil && before.upstream == u.Key() {
		s.table = before.table
	} else {
		s.table = upstream.NewSessions(l.Size, l.Timeout)
	}
	c.g.sessions[l.Zone] = s
	return s.table
}

// configureSessions applies the configured size and timeout to each zone and turns cluster sync on or off.
func (g *generation) configureSessions(l *publisher) {
	for _, s := range g.sessions {
		s.table.Configure(s.conf.Size, s.conf.Timeout)
		if s.conf.Sync && l.cluster != nil {
			s.table.TrackUpdates(l.wake)
		} else {
			s.table.TrackUpdates(nil)
		}
	}
}

// expireSessions removes the sessions that have timed out.
func (g *generation) expireSessions(now time.Time) {
	for _, s := range g.sessions {
		s.table.Expire(now.UnixNano())
	}
}
