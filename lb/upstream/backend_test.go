package upstream

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/sticky"
)

// description is an upstream: its name, its server lines separated by commas, and the answer for the first line.
type description struct {
	name, lines, answer string
}

// stickySite has one sticky upstream, and the state that outlives its reloads.
type stickySite struct {
	t      *testing.T
	table  *Table
	sticky sticky.Config
	pool   *Pool
}

func newStickySite(t *testing.T, mode string) *stickySite {
	s := &stickySite{t: t, table: &Table{}, sticky: sticky.Config{Kind: sticky.Cookie, CookieName: "srv"}}
	switch mode {
	case "encrypted":
		s.sticky.Keys = new(atomic.Pointer[sticky.KeyRing])
		s.sticky.Keys.Store(mustKeys(t, testKey(1, sticky.KeyActive)))
	case "learn":
		s.sticky = sticky.Config{Kind: sticky.Learn, Sessions: sticky.NewTable(1<<20, time.Hour)}
	}
	return s
}

func (s *stickySite) load(d description) {
	cfg := Config{Key: config.UpstreamKey(cmp.Or(d.name, "app")), AllowNoServers: true, Sticky: s.sticky}
	for text := range strings.SplitSeq(d.lines, ", ") {
		text, isConsul := strings.CutSuffix(text, " consul")
		line := parseServerLine(text)
		if isConsul {
			line.DNSQuery.Discovery.Provider = "consul"
		}
		cfg.Servers = append(cfg.Servers, line)
	}
	u := commit(s.t, s.table, cfg)
	if d.answer != "" {
		if err := u.SetDNSAnswer(cfg.Servers[0].DNSQuery, parseRecords(d.answer)); err != nil {
			s.t.Fatal(err)
		}
	}
	s.pool = u.Pool()
}

// visit makes a request with a sticky ID. It returns the address that has served it, and the client's sticky ID from then on.
func (s *stickySite) visit(id string) (addr, nextID string) {
	a := PickArgs{Now: today * sec}
	var state sticky.State
	s.pool.BindSticky(&a, &state, []byte(id), today)
	peer, err := s.pool.Pick(&a)
	if err != nil {
		s.t.Fatal(err)
	}
	s.pool.Release(&a, AttemptOutcome{Now: a.Now, Status: 200, HeaderTime: -1})
	if s.sticky.Kind == sticky.Cookie {
		return peer.AddrText, string(s.pool.AppendStickyID(nil, &a, &state, today))
	}
	nextID = cmp.Or(id, "session on "+peer.AddrText)
	s.pool.LearnSession(&a, []byte(nextID), id == "", a.Now)
	return peer.AddrText, nextID
}

// clientOf returns the sticky ID of a new client of an address.
func (s *stickySite) clientOf(addr string) string {
	for range s.pool.Peers() {
		if got, id := s.visit(""); got == addr {
			return id
		}
	}
	s.t.Fatalf("no new client reaches %s of %s", addr, formatPeers(s.pool))
	return ""
}

// addressesOf returns the distinct addresses that several requests with a sticky ID reach. The client ignores new cookies.
func (s *stickySite) addressesOf(id string) string {
	var all []string
	for range 6 {
		addr, _ := s.visit(id)
		all = append(all, addr)
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), " ")
}

func TestClientStaysWithBackendWhenDescriptionChanges(t *testing.T) {
	t.Parallel()
	const srv = "app resolve service=http"
	same := map[string]description{
		"addresses":         {lines: "10.0.0.1:80, 10.0.0.2:80, 10.0.0.3:80"},
		"routes":            {lines: "10.0.0.1:80 route=a, 10.0.0.2:80 route=b, 10.0.0.3:80 route=c"},
		"A records":         {lines: "app resolve", answer: "10.0.0.1 10.0.0.2 10.0.0.3"},
		"SRV":               {lines: srv, answer: "0 1 80 a 10.0.0.1; 0 1 80 b 10.0.0.2; 0 1 80 c 10.0.0.3"},
		"other SRV targets": {lines: srv, answer: "0 1 80 x 10.0.0.1; 0 1 80 y 10.0.0.2; 0 1 80 z 10.0.0.3"},
		"dual-stack SRV":    {lines: srv, answer: "0 1 80 a 10.0.0.1 fd00::1; 0 1 80 b 10.0.0.2 fd00::2; 0 1 80 c 10.0.0.3"},
		"Consul":            {lines: "app resolve consul", answer: "0 1 80 - 10.0.0.1; 0 1 80 - 10.0.0.2; 0 1 80 - 10.0.0.3"},
		"renamed":           {name: "web", lines: srv, answer: "0 1 80 a 10.0.0.1; 0 1 80 b 10.0.0.2; 0 1 80 c 10.0.0.3"},
	}
	for _, mode := range []string{"encrypted", "unencrypted", "learn"} {
		for from, before := range same {
			for to, after := range same {
				s := newStickySite(t, mode)
				s.load(before)
				id := s.clientOf("10.0.0.2:80")
				s.load(after)
				if got := s.addressesOf(id); got != "10.0.0.2:80" {
					t.Errorf("%s, from %s to %s: the client reaches %s", mode, from, to, got)
				}
			}
		}
	}
}

func TestClientStaysWithBackendThatLosesAnAddress(t *testing.T) {
	t.Parallel()
	const srv = "app resolve service=http"
	for _, mode := range []string{"encrypted", "unencrypted", "learn"} {
		for _, c := range []struct {
			first string
			after description
			want  string
		}{
			{"[fd00::2]:80", description{lines: srv, answer: "0 1 80 a 10.0.0.1; 0 1 80 b 10.0.0.2"}, "10.0.0.2:80"},
			{"10.0.0.2:80", description{lines: srv, answer: "0 1 80 a fd00::1; 0 1 80 b fd00::2"}, "[fd00::2]:80"},
			{"[fd00::2]:80", description{name: "web", lines: "10.0.0.1:80, 10.0.0.2:80"}, "10.0.0.2:80"},
			{"10.0.0.2:80", description{lines: "app resolve", answer: "fd00::1 fd00::2"}, "[fd00::2]:80"},
		} {
			s := newStickySite(t, mode)
			s.load(description{lines: srv, answer: "0 1 80 a 10.0.0.1 fd00::1; 0 1 80 b 10.0.0.2 fd00::2"})
			id := s.clientOf(c.first)
			s.load(c.after)
			if got := s.addressesOf(id); got != c.want {
				t.Errorf("%s: a client of %s reaches %s, want %s", mode, c.first, got, c.want)
			}
		}
	}
}

// The second node has never had the former description.
func TestEncryptedCookieFindsBackendOnAnyNode(t *testing.T) {
	t.Parallel()
	const (
		srv      = "app resolve service=http"
		balanced = "10.0.0.8:80 10.0.0.9:80"
	)
	targets := description{lines: srv, answer: "0 1 80 a 10.0.0.1; 0 1 80 b 10.0.0.2"}
	routes := description{lines: "10.0.0.1:80 route=a, 10.0.0.2:80 route=b"}
	for name, c := range map[string]struct {
		before, after description
		want          string
	}{
		"other description":        {targets, description{lines: "10.0.0.1:80, 10.0.0.2:80"}, "10.0.0.2:80"},
		"other upstream":           {targets, description{name: "web", lines: "10.0.0.1:80, 10.0.0.2:80"}, "10.0.0.2:80"},
		"target has moved":         {targets, description{lines: srv, answer: "0 1 80 a 10.0.0.2; 0 1 80 b 10.0.0.9"}, "10.0.0.9:80"},
		"renamed, target moved":    {targets, description{name: "web", lines: srv, answer: "0 1 80 a 10.0.0.8; 0 1 80 b 10.0.0.9"}, "10.0.0.9:80"},
		"route has moved":          {routes, description{lines: "10.0.0.2:80 route=a, 10.0.0.9:80 route=b"}, "10.0.0.9:80"},
		"renamed, route moved":     {routes, description{name: "web", lines: "10.0.0.8:80 route=a, 10.0.0.9:80 route=b"}, "10.0.0.9:80"},
		"other servers":            {targets, description{name: "web", lines: "10.0.0.8:80, 10.0.0.9:80"}, balanced},
		"other port":               {targets, description{name: "web", lines: "10.0.0.2:81, 10.0.0.2:82"}, "10.0.0.2:81 10.0.0.2:82"},
		"backup of other upstream": {targets, description{name: "web", lines: "10.0.0.8:80, 10.0.0.9:80, 10.0.0.2:80 backup"}, balanced},
		"only backups":             {targets, description{name: "web", lines: "10.0.0.1:80 backup, 10.0.0.2:80 backup"}, "10.0.0.2:80"},
		"renamed backup": {
			before: description{lines: "10.0.0.2:80 backup"},
			after:  description{name: "web", lines: "10.0.0.8:80, 10.0.0.2:80 backup"},
			want:   "10.0.0.2:80",
		},
	} {
		issuer := newStickySite(t, "encrypted")
		issuer.load(c.before)
		s := newStickySite(t, "encrypted")
		s.load(c.after)
		id := issuer.clientOf("10.0.0.2:80")
		if got := s.addressesOf(id); got != c.want {
			t.Errorf("%s: the client reaches %s, want %s", name, got, c.want)
		}
		_, renewed := s.visit(id)
		if _, again := s.visit(renewed); renewed == id || again != renewed {
			t.Errorf("%s: the cookies are %s, %s and %s; want exactly one change", name, id, renewed, again)
		}
	}
}

func TestCookieOfIngressNginxKeepsServer(t *testing.T) {
	t.Parallel()
	const cookie = "7e6f086d2c018fea7e77307a4d657522|0123456789abcdef0123456789abcdef" // begins with the MD5 of "shop-web-8010.0.0.2:8080"
	for _, mode := range []string{"encrypted", "unencrypted"} {
		for backend, want := range map[string]string{"shop-web-80": "10.0.0.2:8080", "": "10.0.0.1:8080 10.0.0.2:8080"} {
			s := newStickySite(t, mode)
			s.sticky.IngressNginxBackend = backend
			s.load(description{lines: "10.0.0.1:8080, 10.0.0.2:8080"})
			if got := s.addressesOf(cookie); got != want {
				t.Errorf("%s, accepting %q: the client reaches %s, want %s", mode, backend, got, want)
			}
		}
	}
}

func TestFormerIDsAreBounded(t *testing.T) {
	t.Parallel()
	var f formerIDs
	add := func(n int, now int64) {
		f.add([]*Peer{{ID: ServerID(n), StickyID: fmt.Sprint(n)}}, now)
	}
	for n := range maxFormerIDs + 10 {
		add(n, 0)
	}
	if len(f.byID) != maxFormerIDs || len(f.byPlainID) != maxFormerIDs || f.byID[9] != nil {
		t.Errorf("%d IDs and %d plaintext IDs, want the newest %d", len(f.byID), len(f.byPlainID), maxFormerIDs)
	}
	add(0, formerIDLifetime+1)
	if len(f.byID) != 1 || len(f.byPlainID) != 1 {
		t.Errorf("%d IDs and %d plaintext IDs after their lifetime, want 1", len(f.byID), len(f.byPlainID))
	}
}
