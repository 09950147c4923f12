package management

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/oidctest"
	"github.com/weir-lb/weir/internal/testtier"
)

// oidcServer shows the user and the number of refreshes of the session.
const oidcServer = `server { listen LISTEN; auth_oidc idp;
	location / { try_files /none @show; } location @show { return 200 "$oidc_claim_sub $oidc_claim_generation"; }
	location /api { api role=admin; }
	location = /metrics { auth_oidc off; metrics; } }`

// oidcCluster is a cluster with a fake provider.
type oidcCluster struct {
	*harness.Cluster
	provider  *oidctest.Server
	transport *http.Transport
}

func startOIDCCluster(t *testing.T, behavior oidctest.Behavior) *oidcCluster {
	t.Helper()
	c := &oidcCluster{Cluster: harness.NewCluster(t, 3), provider: oidctest.Start(t), transport: &http.Transport{MaxIdleConnsPerHost: 200}}
	t.Cleanup(c.transport.CloseIdleConnections)
	c.provider.Behave(behavior)
	c.Configure(c.provider.Block("idp", "logout_uri /logout;") + oidcServer)
	c.Start()
	return c
}

// logIn starts a login on one node, sends the callback to the next, and uses the session on the third at once.
func (c *oidcCluster) logIn(user string, first int) *oidctest.Browser {
	c.T.Helper()
	addr := func(i int) string { return c.Nodes[(first+i)%len(c.Nodes)].Addr }
	b := &oidctest.Browser{User: user, Provider: c.provider.Provider, Transport: c.transport}
	if _, err := b.LogIn(addr(0), addr(1), "/"); err != nil {
		c.T.Fatal(err)
	}
	if got := b.Get(addr(2), "/").String(); !strings.HasPrefix(got, "200 "+user+" ") {
		c.T.Fatalf("the request after the callback of %s has got %q", user, got)
	}
	return b
}

// checkResponses returns an error unless the response of each running node to a user begins with want.
func (c *oidcCluster) checkResponses(b *oidctest.Browser, want string) error {
	for _, n := range c.Running() {
		if got := b.Clone().Get(n.Addr, "/").String(); !strings.HasPrefix(got, want) {
			return fmt.Errorf("%s gets %.80q from %s, want %q", b.User, got, n.Name, want)
		}
	}
	return nil
}

func (c *oidcCluster) expect(b *oidctest.Browser, want string) {
	c.T.Helper()
	if err := c.checkResponses(b, want); err != nil {
		c.T.Fatal(err)
	}
}

// awaitLoggedOut waits until a restarted node asks a user to log in. Until it can reach the others, it may respond with 503.
func (c *oidcCluster) awaitLoggedOut(b *oidctest.Browser, n *harness.Node) {
	c.T.Helper()
	c.Await("a redirect to the login", func() error {
		resp := b.Clone().Get(n.Addr, "/")
		switch resp.Status {
		case http.StatusFound:
			return nil
		case http.StatusServiceUnavailable:
			return fmt.Errorf("%s cannot look up the session", n.Name)
		}
		c.T.Fatalf("%s gets %.80v from %s after the logout", b.User, resp, n.Name)
		return nil
	})
}

// holdNextRefresh makes the provider delay its response to the next refresh of a user, until release is called.
func (c *oidcCluster) holdNextRefresh(behavior oidctest.Behavior, user string) (held <-chan struct{}, release func()) {
	isHeld := make(chan struct{})
	released := make(chan struct{})
	var once sync.Once
	behavior.Intercept = func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
		serve(w, r) // the response stays in a buffer
		if c.provider.UserOf(r.Form.Get("refresh_token")) == user {
			once.Do(func() { close(isHeld) })
			<-released
		}
	}
	c.provider.Behave(behavior)
	release = sync.OnceFunc(func() { close(released) })
	c.T.Cleanup(release)
	return isHeld, release
}

// activeUsers keep sending requests to the nodes in turn.
type activeUsers struct {
	c           *oidcCluster
	browsers    []*oidctest.Browser
	generations []atomic.Int64
	avoided     atomic.Pointer[harness.Node]
}

func (u *activeUsers) run(ctx context.Context, i int) {
	b := u.browsers[i]
	for turn := i; ctx.Err() == nil; turn++ {
		n := u.c.Nodes[turn%len(u.c.Nodes)]
		outages := n.Outages.Load()
		if !n.Running.Load() || u.avoided.Load() == n {
			time.Sleep(10 * time.Millisecond)
			continue
		}
		resp := b.Get(n.Addr, "/")
		generation, isUser := strings.CutPrefix(resp.String(), "200 "+b.User+" ")
		switch {
		case isUser:
			number, _ := strconv.Atoi(generation) // 0 is no progress
			u.generations[i].Store(int64(number))
		case resp.Status != 0 || (n.Running.Load() && n.Outages.Load() == outages):
			u.c.T.Errorf("%s has got %.200v from %s", b.User, resp, n.Name)
			return
		}
		time.Sleep(500 * time.Millisecond)
	}
}

// awaitRefreshes waits until a refresh of each user's session has begun and ended.
func (u *activeUsers) awaitRefreshes(after string) {
	u.c.T.Helper()
	before := make([]int64, len(u.generations))
	for i := range before {
		before[i] = u.generations[i].Load()
	}
	u.c.Await("refreshes after "+after, func() error {
		for i := range before {
			if u.generations[i].Load() < before[i]+2 {
				return fmt.Errorf("the session of %s is not refreshed", u.browsers[i].User)
			}
		}
		return nil
	})
}

// TestOIDCSessionsSurviveRestartsAndFailures has 200 users with rotating refresh tokens, whose requests alternate between the nodes.
func TestOIDCSessionsSurviveRestartsAndFailures(t *testing.T) {
	testtier.Timed(t)
	behavior := oidctest.Behavior{TokenLifetime: 4 * time.Second}
	c := startOIDCCluster(t, behavior)
	users := &activeUsers{c: c, generations: make([]atomic.Int64, 200)}
	for i := range users.generations {
		users.browsers = append(users.browsers, c.logIn(fmt.Sprint("user", i), i))
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	for i := range users.browsers {
		running.Go(func() { users.run(ctx, i) })
	}
	for _, n := range c.Nodes {
		n.Quit()
		n.Start()
		c.AwaitFormed()
	}
	users.awaitRefreshes("a rolling restart")

	// The leader dies with exactly one refresh in flight, while the other nodes' refreshes wait for it.
	leader := c.Leader()
	users.avoided.Store(leader)
	users.awaitRefreshes("the leader's last request")
	unlucky := c.logIn("unlucky", 0)
	leaving := c.logIn("leaving", 0)
	held, release := c.holdNextRefresh(behavior, unlucky.User)
	running.Go(func() {
		for ; leader.Running.Load() && ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			unlucky.Get(leader.Addr, "/")
		}
	})
	<-held
	leader.Kill()
	release()
	users.awaitRefreshes("the leader's death")
	c.expect(unlucky, "200 unlucky ") // for a minute

	c.expect(leaving, "200 leaving ")
	began := time.Now()
	leaving.Clone().Get(c.Running()[0].Addr, "/logout")
	c.Await("the logout", func() error { return c.checkResponses(leaving, "302") })
	t.Logf("a logout held on all running nodes after %v", time.Since(began))
	leader.Start()
	c.awaitLoggedOut(leaving, leader)
	users.avoided.Store(nil)
	users.awaitRefreshes("the leader's return")
	c.expect(leaving, "302")
	if stats := c.provider.Stats(); stats.ReusedRefreshTokens != 0 || stats.Logins != 202 {
		t.Errorf("the provider has seen %+v", stats)
	}
	t.Logf("%+v", c.provider.Stats())
}

// TestOIDCRefreshOutlastsItsProcess ends a process while the provider has yet to respond to its refresh.
func TestOIDCRefreshOutlastsItsProcess(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	short := oidctest.Behavior{TokenLifetime: 3 * time.Second}
	c := startOIDCCluster(t, short)
	n := c.Nodes[0]
	for name, replace := range map[string]func(){"upgrade": n.Upgrade, "restart": func() { n.Quit(); n.Start() }} {
		c.provider.Behave(short)
		b := c.logIn(name, 0)
		held, release := c.holdNextRefresh(oidctest.Behavior{}, name)
		pid := n.CurrentPID()
		var background sync.WaitGroup
		background.Go(func() {
			for ; !isClosed(held); time.Sleep(100 * time.Millisecond) {
				b.Get(n.Addr, "/")
			}
		})
		background.Go(func() {
			for n.CurrentPID() == pid && (n.Running.Load() || harness.ProbeTCP(n.Addr) == nil) {
				time.Sleep(10 * time.Millisecond)
			}
			if name == "restart" {
				time.Sleep(6 * time.Second) // the provider is slow, but within its time limit
			}
			release()
		})
		<-held
		replace()
		background.Wait()
		c.Await("the new tokens after the "+name, func() error { return c.checkResponses(b, "200 "+name+" 1") })
	}
	if stats := c.provider.Stats(); stats.Refreshes != 2 || stats.ReusedRefreshTokens != 0 {
		t.Errorf("the provider has seen %+v", stats)
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestOIDCWithoutQuorumOrProvider(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := startOIDCCluster(t, oidctest.Behavior{TokenLifetime: 3 * time.Second})
	staying := c.logIn("staying", 0)
	leaving := c.logIn("leaving", 0)
	last := c.Nodes[0]
	c.expect(staying, "200")
	c.expect(leaving, "200")
	for _, n := range c.Nodes[1:] {
		n.Kill()
	}
	leaving.Clone().Get(last.Addr, "/logout")
	c.expect(leaving, "302")
	last.AwaitOutput("OIDC logouts are pending", "status")
	c.expect(staying, "200 staying")

	last.Kill()
	c.provider.Close()
	last.Start()
	c.expect(staying, "200 staying")
	c.expect(leaving, "502") // the node needs the provider for a login
	for _, n := range c.Nodes[1:] {
		n.Start()
	}
	c.Await("the logout on all nodes", func() error { return c.checkResponses(leaving, "502") })
	c.expect(staying, "200 staying")
	last.AwaitOutput(`OIDC provider idp is unavailable[^$]*connection refused`, "status")
	c.Await("the metrics", func() error {
		return harness.ContainsAll(staying.Get(last.Addr, "/metrics").Body, `weir_oidc_sessions{provider="idp"} 1`+"\n")
	})
	if slices.ContainsFunc(c.Nodes, func(n *harness.Node) bool { return strings.Contains(n.Log(), "refresh-") }) {
		t.Error("a log has a refresh token")
	}
}
