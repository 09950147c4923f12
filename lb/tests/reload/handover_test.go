package reload

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/golden"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/lb/keyval"
	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/lb/sticky"
	"github.com/weir-lb/weir/lb/upstream"
)

// savedState returns the output of b.SaveUpgradeState.
func savedState(t *testing.T, b *lbtest.Balancer) *bytes.Buffer {
	t.Helper()
	var all bytes.Buffer
	if err := b.SaveUpgradeState(&all); err != nil {
		t.Fatal(err)
	}
	return &all
}

// TestStateSurvivesUpgrade checks that all client-visible state carries over to the new process.
func TestStateSurvivesUpgrade(t *testing.T) {
	t.Parallel()
	checks := atomic.Int64{}
	hold := make(chan struct{})
	defer close(hold)
	serve := func(name string) *lbtest.Backend {
		return lbtest.StartBackend(t, func(c *lbtest.Call) {
			switch {
			case c.Target == "/check" && checks.Add(1) > 2: // the second balancer's checks
				<-hold
			case c.Target == "/login":
				c.Respond(200, name, "Set-Cookie: sid=one")
			case c.Target == "/login/late":
				c.Respond(200, name, "Set-Cookie: sid=late")
			default:
				c.Respond(200, name, "Cache-Control: max-age=60")
			}
		})
	}
	one := serve("one")
	two := serve("two")
	gone := loopback.RefusingAddr(t).String()
	both := "server " + one.Addr() + "; server " + two.Addr() + "; "
	conf := `events {} http { limit_req_zone $request_method zone=slow:32k rate=1r/m; keyval_zone zone=pairs:32k; keyval $uri $pair zone=pairs;
		proxy_cache_path ` + t.TempDir() + ` keys_zone=kept:1m;
		upstream app { ` + both + ` sticky learn create=$upstream_cookie_sid lookup=$cookie_sid zone=learned:64k; }
		upstream ill { server ` + gone + ` fail_timeout=1h; ` + both + ` }
		upstream checked { zone c 64k; ` + both + ` }
		server { listen 127.0.0.1:8080; status_zone site;
			location / { proxy_pass http://app; }
			location /ill { proxy_pass http://ill; }
			location /checked { proxy_pass http://checked; health_check uri=/check interval=1h mandatory; }
			location /slow { limit_req zone=slow; stub_status; }
			location /gone { return 410; }
			location /pair { return 200 "$pair"; }
			location /kept { proxy_pass http://app; proxy_cache kept; proxy_cache_min_uses 2; add_header X-Cache $upstream_cache_status; } }
		server { listen 127.0.0.1:8443 ssl; ssl_certificate a.crt; ssl_certificate_key a.key; location / { return 200 $ssl_server_name; } } }`
	start := func() *lbtest.Balancer {
		b := lbtest.New(t)
		fixture.WriteKeyPair(t, b, "a", fixture.ECKey(t))
		fixture.Load(t, b, conf)
		return b
	}
	a := start()
	lbtest.Await(t, func() bool { return checks.Load() == 2 && a.Get(fixture.Addr, "/checked").Status == 200 }, func() string {
		return "the servers are not checked"
	})
	home := a.Get(fixture.Addr, "/login").Body
	for range 3 {
		a.Get(fixture.Addr, "/ill")
	}
	a.Get(fixture.Addr, "/slow")
	a.Get(fixture.Addr, "/gone")
	a.Get(fixture.Addr, "/kept")
	if err := a.Keyvals()["pairs"].Apply(keyval.Change{Entries: []keyval.Entry{{Key: "/pair", Value: "of hearts"}}}); err != nil {
		t.Fatal(err)
	}
	b := start()
	lbtest.Await(t, func() bool { return checks.Load() == 4 }, func() string { return "the second balancer does not check" })
	if r := b.Get(fixture.Addr, "/checked"); r.Status != 502 {
		t.Fatalf("before: %s", r)
	}
	if err := b.LoadUpgradeState(savedState(t, a)); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if r := b.Dial(fixture.Addr).Do("GET / HTTP/1.1\nHost: a\nCookie: sid=one"); r.Body != home {
			t.Errorf("the session is routed to %s, want %s", r.Body, home)
		}
	}
	for path, want := range map[string]string{"/checked": "200", "/slow": "503", "/pair": "200 of hearts"} {
		if r := b.Get(fixture.Addr, path); !strings.HasPrefix(fmt.Sprint(r.Status, " ", r.Body), want) {
			t.Errorf("%s: %s, want %s", path, r, want)
		}
	}
	b.Get(fixture.Addr, "/kept")
	if r := b.Get(fixture.Addr, "/kept"); r.Header("X-Cache") != "HIT" {
		t.Errorf("the third use: %s", r)
	}
	unhealthy := b.Upstreams("ill")[0].Pool.Peers[0]
	if unhealthy.State != upstream.StateUnavail || unhealthy.TimesDisabled != 1 || unhealthy.DisabledFor > time.Minute {
		t.Errorf("state of the unavailable server: %+v", unhealthy)
	}
	if n := b.ProcessStats().ServerZones["site"].Counts(); n.Statuses[410] != 1 || b.ProcessStats().Requests < a.ProcessStats().Requests {
		t.Errorf("%d requests; in the zone %v", b.ProcessStats().Requests, n.Statuses)
	}
	if !fixture.Resumes(t, a.Addr(fixture.TLSAddr), b.Addr(fixture.TLSAddr)) {
		t.Error("TLS sessions are not resumed")
	}
}

// TestLoadStateFromOtherVersions checks that the first format version is read, without reading past its end, and that
// additions of newer versions are skipped.
func TestLoadStateFromOtherVersions(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, `events {} http { keyval_zone zone=pairs:32k; upstream app { server unix:/nowhere/1 fail_timeout=1h; server unix:/nowhere/2 max_fails=0;
		sticky learn create=$upstream_cookie_sid lookup=$cookie_sid zone=learned:64k timeout=100y sync; }
		server { listen 127.0.0.1:8080; status_zone site; location / { proxy_pass http://app; } } }`)
	session := sticky.Session{Key: sticky.SessionKeyOf([]byte("one")), Server: upstream.NewServerID("app", "unix:/nowhere/1"), Seen: 1.7e18}
	file := filepath.Join("testdata", "handover.gob")
	if golden.Updating() {
		b.Get(fixture.Addr, "/")
		b.MergeSessions("learned", []sticky.Session{session})
		if err := b.Keyvals()["pairs"].Apply(keyval.Change{Entries: []keyval.Entry{{Key: "a", Value: "1"}}}); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, savedState(t, b).Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	old, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	line := io.MultiReader(old, strings.NewReader("what comes behind"))
	if err := b.LoadUpgradeState(line); err != nil {
		t.Fatal(err)
	}
	if rest, err := io.ReadAll(line); string(rest) != "what comes behind" {
		t.Errorf("%q is left, %v", rest, err)
	}
	if got, _ := b.FindSession("learned", session.Key); got != session {
		t.Errorf("the session: %+v", got)
	}
	peer := b.Upstreams("app")[0].Pool.Peers[0]
	if peer.Requests != 1 || peer.Fails != 1 || peer.TimesDisabled != 1 || peer.DownSince == 0 {
		t.Errorf("the server: %+v", peer)
	}
	if n := b.ProcessStats().ServerZones["site"].Counts(); n.Statuses[502] != 1 || len(b.Keyvals()["pairs"].SortedEntries()) != 1 {
		t.Errorf("%+v, %v", n, b.Keyvals()["pairs"].SortedEntries())
	}
	type chunk struct{ Kind, Zone, More string }
	var newer bytes.Buffer
	out := gob.NewEncoder(&newer)
	for _, value := range []any{
		chunk{Kind: "what a newer program knows"}, map[string][]int{"a": {1}},
		chunk{"pairs", "pairs", "x"}, "another form",
		chunk{"pairs", "of another configuration", "x"}, []keyval.Entry{{Key: "a"}},
		chunk{"pairs", "pairs", "x"}, []struct{ Key, Value, More string }{{"b", "2", "x"}},
		chunk{Kind: "end"},
	} {
		if err := out.Encode(value); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.LoadUpgradeState(&newer); err == nil || !strings.Contains(err.Error(), `load pairs state of "pairs"`) {
		t.Errorf("another form: %v", err)
	}
	if got := b.Keyvals()["pairs"].SortedEntries(); len(got) != 1 || got[0].Value != "2" {
		t.Errorf("key-value entries after unknown data: %v", got)
	}
	if err := b.LoadUpgradeState(strings.NewReader("")); err == nil {
		t.Error("LoadState accepted truncated input")
	}
}
