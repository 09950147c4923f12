package traffic

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

const (
	stickyClients = 200
	stickyWorkers = 8 // concurrent requests
)

// userGroup is a set of clients, each signed in on one backend of a backendSet.
type userGroup struct {
	backends *backendSet
	clients  []*stickyUser
	http     *http.Client

	mu     sync.Mutex
	epochs map[string]int // by backend; incremented when it loses its sessions

	requests, moved atomic.Int64
	failures        []string // guarded by mu
}

// stickyUser is one client with its cookies.
type stickyUser struct {
	user, home string
	epoch      int // epoch of home at login
	cookies    map[string]string
}

func newUserGroup(f *backendSet) *userGroup {
	c := &userGroup{backends: f, epochs: map[string]int{}, http: &http.Client{
		Timeout:       harness.Timeout,
		Transport:     &http.Transport{MaxIdleConnsPerHost: stickyWorkers},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	for i := range stickyClients {
		c.clients = append(c.clients, &stickyUser{user: fmt.Sprint("user", i), cookies: map[string]string{}})
	}
	return c
}

// invalidateSessions records that a backend is about to lose its sessions.
func (c *userGroup) invalidateSessions(s *backendProcess) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.epochs[s.name]++
}

func (c *userGroup) epoch(server string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.epochs[server]
}

func (c *userGroup) recordFailure(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failures = append(c.failures, fmt.Sprintf(format, args...))
}

// request sends one request for a client and stores the response's cookies.
func (c *userGroup) request(ctx context.Context, m *stickyUser, method, path, form string) (status int, server, body string, err error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+c.backends.Addr+path, strings.NewReader(form))
	if err != nil {
		return 0, "", "", err
	}
	if form != "" {
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	for name, value := range m.cookies {
		req.AddCookie(&http.Cookie{Name: name, Value: value})
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return 0, "", "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	for _, k := range resp.Cookies() {
		m.cookies[k.Name] = k.Value
	}
	c.requests.Add(1)
	return resp.StatusCode, resp.Header.Get("X-Server"), string(text), err
}

// login signs a client in on any backend. It retries, because a backend may be killed mid-request, and a recovering
// backend first gets a single trial request while others find no live backend.
func (c *userGroup) login(ctx context.Context, m *stickyUser) {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(harness.Timeout); time.Now().Before(end); <-tick.C {
		status, server, body, err := c.request(ctx, m, "POST", "/webapp/login", "user="+m.user)
		if err == nil && status == http.StatusSeeOther {
			m.home = server
			m.epoch = c.epoch(server)
			return
		}
		if err != nil || status != http.StatusBadGateway {
			c.recordFailure("%s cannot sign in: %d %q %v", m.user, status, body, err)
			return
		}
	}
	c.recordFailure("%s cannot sign in anywhere", m.user)
}

// checkSession checks that a client is still signed in on its backend, unless that backend lost its sessions.
func (c *userGroup) checkSession(ctx context.Context, m *stickyUser) {
	if m.home == "" {
		c.login(ctx, m)
		return
	}
	status, server, body, err := c.request(ctx, m, "GET", "/webapp/me", "")
	peace := c.epoch(m.home) == m.epoch
	switch {
	case err == nil && status == http.StatusOK && server == m.home && strings.Contains(body, `"`+m.user+`"`):
	case peace:
		c.recordFailure("%s of %s: %d from %s %q %v", m.user, m.home, status, server, body, err)
		m.home = ""
	default:
		c.moved.Add(1)
		c.login(ctx, m)
	}
}

// round checks every client's session once.
func (c *userGroup) round(ctx context.Context) {
	var workers sync.WaitGroup
	var next atomic.Int64
	for range stickyWorkers {
		workers.Go(func() {
			for i := next.Add(1) - 1; int(i) < len(c.clients); i = next.Add(1) - 1 {
				c.checkSession(ctx, c.clients[i])
			}
		})
	}
	workers.Wait()
}

// runDuring runs rounds while action runs, and one more afterwards.
func (c *userGroup) runDuring(t *testing.T, what string, action func()) {
	t.Helper()
	done := make(chan struct{})
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for {
			c.round(t.Context())
			select {
			case <-done:
				return
			default:
			}
		}
	}()
	action()
	close(done)
	<-ended
	c.round(t.Context())
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, lost := range c.failures {
		if i < 10 {
			t.Errorf("%s: %s", what, lost)
		}
	}
	if len(c.failures) > 0 {
		t.Log(process.LastLines(filepath.Join(c.backends.Dir, "error.log"), 20))
	}
	c.failures = nil
}

// countOn returns the number of clients on a backend.
func (c *userGroup) countOn(s *backendProcess) (n int) {
	for _, m := range c.clients {
		if m.home == s.name {
			n++
		}
	}
	return n
}

// loginNewUsers signs in n new clients and counts them by backend.
func (c *userGroup) loginNewUsers(ctx context.Context, n int) map[string]int {
	went := map[string]int{}
	for i := range n {
		m := &stickyUser{user: fmt.Sprint("guest", i), cookies: map[string]string{}}
		c.login(ctx, m)
		went[m.home]++
	}
	return went
}

// TestStickySessionsSurviveBackendChanges checks that 200 clients keep their in-memory sessions on Node.js backends,
// whatever happens to the other backends.
func TestStickySessionsSurviveBackendChanges(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	f := startBackendSet(t, filepath.Join(harness.RepoRoot, "examples", "app", "server.js"), 4, 2)
	c := newUserGroup(f)
	n1 := f.servers[0]
	n2 := f.servers[1]
	n3 := f.servers[2]
	n4 := f.servers[3]
	c.runDuring(t, "two servers", func() {})
	if c.countOn(n1) < 50 || c.countOn(n2) < 50 {
		t.Fatalf("%d and %d clients at two servers%s", c.countOn(n1), c.countOn(n2), process.LastLines(filepath.Join(f.Dir, "error.log"), 20))
	}
	before := [2]int{c.countOn(n1), c.countOn(n2)}
	c.runDuring(t, "two are added", func() {
		n3.listed = true
		n4.listed = true
		f.reload()
	})
	if now := [2]int{c.countOn(n1), c.countOn(n2)}; now != before {
		t.Errorf("%v clients became %v", before, now)
	}
	c.runDuring(t, "one is drained", func() { n1.draining = true; f.reload() })
	if went := c.loginNewUsers(t.Context(), 40); went["n1"] != 0 || went["n3"] == 0 || went["n4"] == 0 || c.countOn(n1) != before[0] {
		t.Errorf("while n1 is drained new clients went to %v, and %d of its %d clients remain", went, c.countOn(n1), before[0])
	}
	c.runDuring(t, "one is removed", func() { c.invalidateSessions(n2); n2.listed = false; f.reload() })
	if c.countOn(n2) != 0 || c.moved.Load() == 0 || c.countOn(n3) == 0 {
		t.Errorf("%d clients at a server that is removed, %d moved, %d elsewhere", c.countOn(n2), c.moved.Load(), c.countOn(n3))
	}
	c.runDuring(t, "one is killed", func() { c.invalidateSessions(n3); f.kill(n3) })
	if c.countOn(n3) != 0 || c.countOn(n1) != before[0] {
		t.Errorf("%d clients at a server that is dead, %d at the one that is drained", c.countOn(n3), c.countOn(n1))
	}
	c.runDuring(t, "it is back", func() { f.startServer(n3); n1.draining = false; f.reload() })
	if c.countOn(n1) != before[0] {
		t.Errorf("%d clients of %d at n1", c.countOn(n1), before[0])
	}
}

// TestMeasureSticky applies random actions to the backends for ten minutes.
func TestMeasureSticky(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	f := startBackendSet(t, filepath.Join(harness.RepoRoot, "examples", "app", "server.js"), 6, 4)
	c := newUserGroup(f)
	rng := rand.New(rand.NewPCG(1, 2))
	happened := map[string]int{}
	const length = 10 * time.Minute
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for end := time.Now().Add(length); time.Now().Before(end); <-tick.C {
		s := f.servers[rng.IntN(len(f.servers))]
		what := f.randomAction(rng, s)
		happened[what]++
		c.runDuring(t, what, func() { f.applyAction(c, s, what) })
		if t.Failed() {
			t.FailNow()
		}
	}
	stats := fmt.Sprintf("%d clients, %d requests; servers added %d, removed %d, drained %d, killed %d times; %d logins moved with their server, none lost",
		stickyClients, c.requests.Load(), happened["add"], happened["remove"], happened["drain"], happened["kill"], c.moved.Load())
	t.Log(stats)
	measured.Record(t, "session affinity while backends are added, removed, drained and killed", 1, stats)
}

// randomAction picks an action for a backend that leaves at least one other accepting new clients.
func (f *backendSet) randomAction(rng *rand.Rand, s *backendProcess) string {
	others := 0
	for _, o := range f.servers {
		if o != s && o.usable() {
			others++
		}
	}
	switch {
	case !s.listed:
		return "add"
	case others == 0:
		return "undrain"
	}
	return [...]string{"remove", "drain", "undrain", "kill"}[rng.IntN(4)]
}

// applyAction performs the action and notifies c if it destroys sessions.
func (f *backendSet) applyAction(c *userGroup, s *backendProcess, what string) {
	switch what {
	case "add":
		s.listed = true
		s.draining = false
	case "remove":
		c.invalidateSessions(s)
		s.listed = false
	case "drain", "undrain":
		s.draining = what == "drain"
	case "kill":
		c.invalidateSessions(s)
		f.kill(s)
		f.startServer(s)
		return
	}
	f.reload()
}
