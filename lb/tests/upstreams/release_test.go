package upstreams

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/stickymiss"
	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/canary"
	"github.com/weir-lb/weir/lb/lbtest"
)

// releaseSite is a balancer with the upstreams app and v2, whose servers respond with those names.
type releaseSite struct {
	*lbtest.Balancer
	t      *testing.T
	conf   string
	client *lbtest.Client
}

// startReleaseSite adds directives to both upstreams. NAME in them stands for the upstream's name.
func startReleaseSite(t *testing.T, directives string) *releaseSite {
	s := &releaseSite{Balancer: lbtest.New(t), t: t}
	s.Write("sticky.key", strings.Repeat("ab", 32))
	s.conf = "http { sticky_key sticky.key; keepalive_requests 100000; "
	for _, name := range []string{"app", "v2"} {
		backend := lbtest.StartBackend(t, func(c *lbtest.Call) {
			if c.Header("X-Fail") != "" {
				c.Respond(500, name)
			} else {
				c.Respond(200, name, "Set-Cookie: sid="+name)
			}
		})
		s.conf += fmt.Sprintf("upstream %s { server %s route=%[1]s; %[3]s } ", name, backend.Addr(), strings.ReplaceAll(directives, "NAME", name))
	}
	s.conf += "server { listen 127.0.0.1:8080; set_real_ip_from 127.0.0.1; location / { proxy_pass http://app; } } }"
	s.reload(s.conf)
	s.client = s.Dial(fixture.Addr)
	return s
}

func (s *releaseSite) reload(conf string) {
	s.t.Helper()
	if _, err := s.Reload(conf); err != nil {
		s.t.Fatal(err)
	}
}

func (s *releaseSite) split(percent int) canary.Plan {
	p := canary.Plan{Upstream: "app", To: "v2", ID: "1", Percent: percent}
	s.SetCanaryReleases([]canary.Plan{p})
	return p
}

func (s *releaseSite) get(headers ...string) *lbtest.Response {
	s.client.Send("GET / HTTP/1.1\r\nHost: a\r\n" + strings.Join(append(headers, "\r\n"), "\r\n"))
	return s.client.ReadResponse()
}

func (s *releaseSite) expect(want string, headers ...string) {
	s.t.Helper()
	if got := s.get(headers...).Body; got != want {
		s.t.Errorf("with %q: %s responded, want %s", headers, got, want)
	}
}

func (s *releaseSite) expectCounts(p canary.Plan, want string) {
	s.t.Helper()
	both := s.CanarySamples(p)
	if got := fmt.Sprintf("%d/%d %d/%d", both[0].Errors, both[0].Requests(), both[1].Errors, both[1].Requests()); got != want {
		s.t.Errorf("errors/requests of both sides: got %s, want %s", got, want)
	}
}

func TestReleaseKey(t *testing.T) {
	t.Parallel()
	s := startReleaseSite(t, "release_key $http_x_user;")
	split := canary.NewSplit(s.split(50))
	for i := range 20 {
		name := fmt.Sprint("user", i)
		addr := [16]byte{10: 0xff, 11: 0xff, 12: 10, 15: byte(i)}
		s.expect([]string{"app", "v2"}[split.SideForClientKey([]byte(name))], "X-User: "+name, "X-Real-IP: 10.0.0.1")
		s.expect([]string{"app", "v2"}[split.SideForClientKey(addr[:])], fmt.Sprint("X-Real-IP: 10.0.0.", i))
	}
}

func TestReleaseForce(t *testing.T) {
	t.Parallel()
	s := startReleaseSite(t, "release_force $http_x_release $cookie_release;")
	s.expect("app", "X-Release: canary")
	p := s.split(0)
	s.expect("v2", "X-Release: canary")
	s.expect("v2", "Cookie: release=canary", "X-Fail: 1")
	s.expect("app", "X-Release: other")
	s.expectCounts(p, "0/1 0/0")
	s.split(100)
	s.expect("app", "X-Release: stable", "Cookie: release=canary")

	s = startReleaseSite(t, "")
	s.split(0)
	s.expect("app", "X-Release: canary", "Cookie: release=canary")
}

func TestReleaseKeepsStickySessions(t *testing.T) {
	t.Parallel()
	for i, sticky := range []string{
		"sticky cookie srv;", "sticky cookie srv_NAME;", "sticky route $cookie_sid;",
		"sticky learn create=$upstream_cookie_sid lookup=$cookie_sid zone=NAME:64k header;",
	} {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			s := startReleaseSite(t, sticky)
			login := func() string {
				cookies := "Cookie: a=b"
				for line := range strings.Lines(s.get().String()) {
					if value, ok := strings.CutPrefix(line, "Set-Cookie: "); ok {
						cookies += "; " + strings.TrimSpace(value)
					}
				}
				return cookies
			}
			onStable := login()
			s.split(100)
			onCanary := login()
			s.expect("app", onStable)
			s.split(0) // as if the client's address had changed
			s.expect("v2", onCanary)
			if refused := s.Upstreams("app")[0].Pool.Sticky; fmt.Sprint(refused.RejectedIDs) != fmt.Sprint(make([]int, len(refused.RejectedIDs))) {
				t.Errorf("the canary's sessions count as rejected: %v", refused)
			}
			s.SetCanaryReleases([]canary.Plan{{Upstream: "app", To: "v2", Percent: 100, Promoted: true}})
			s.expect("v2", onStable)
			s.expect("v2", onCanary)
			if got := s.StickyMisses("app"); len(got) != 1 || got[0].Cause != stickymiss.Release || got[0].Requests != 1 {
				t.Errorf("sticky misses of the stable upstream: %v", got)
			}
			if got := s.StickyMisses("v2"); got != nil {
				t.Errorf("sticky misses of the canary: %v", got)
			}
			s.SetCanaryReleases(nil)
			s.expect("app", onCanary)

			// Making the release permanent keeps the canary's sessions.
			before := s.Upstreams("v2")[0].Pool.Sticky.SentToBoundPeer
			stableBlock := s.conf[strings.Index(s.conf, "upstream app"):strings.Index(s.conf, "upstream v2")]
			s.reload(strings.NewReplacer(stableBlock, "", "http://app", "http://v2").Replace(s.conf))
			s.expect("v2", onCanary)
			if got := s.Upstreams("v2")[0].Pool.Sticky; got.SentToBoundPeer != before+1 {
				t.Errorf("the session is lost in the permanent configuration: %+v", got)
			}
		})
	}
}

func TestReleaseAcrossReloadAndUpgrade(t *testing.T) {
	t.Parallel()
	s := startReleaseSite(t, "")
	p := s.split(100)
	s.expect("v2", "X-Fail: 1")
	s.reload(strings.Replace(s.conf, "upstream v2", "upstream v3", 1))
	s.expect("app")
	s.reload(s.conf)
	s.split(100)
	s.expect("v2")
	lines, err := s.Explain(lb.ExplainRequest{Method: "GET", URL: "http://" + s.Addr(fixture.Addr)})
	want := "release: app to v2 at 100%; the request goes to the canary side, v2: selected by the client's address"
	if !strings.Contains(strings.Join(lines, "\n"), want) {
		t.Errorf("explain: %q, %v", lines, err)
	}
	s.expectCounts(p, "0/0 1/2")

	var state bytes.Buffer
	next := startReleaseSite(t, "")
	next.split(100)
	if err := s.SaveUpgradeState(&state); err != nil {
		t.Fatal(err)
	}
	if err := next.LoadUpgradeState(&state); err != nil {
		t.Fatal(err)
	}
	next.expectCounts(p, "0/0 1/2")
	if got, want := fmt.Sprint(next.CanaryClasses(p)), fmt.Sprint(s.CanaryClasses(p)); got != want {
		t.Errorf("classes after the upgrade: got %s, want %s", got, want)
	}
}
