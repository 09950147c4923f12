package management

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/oidctest"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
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

// TestOIDCRefreshOutlastsItsProcess ends a process while the provider has yet to respond to its refresh.
func TestOIDCRefreshOutlastsItsProcess(t *testing.T) {
	testtier.RaceProcesses(t)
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
	testtier.RaceProcesses(t)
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

// TestLastReleaseReadsSessionWithOldUserInfo steps a node back while the UserInfo of a session cannot be renewed.
func TestLastReleaseReadsSessionWithOldUserInfo(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	lastRelease := testbuild.LastReleaseWeir(t)
	c := &oidcCluster{Cluster: harness.NewCluster(t, 3), provider: oidctest.Start(t), transport: &http.Transport{}}
	t.Cleanup(c.transport.CloseIdleConnections)
	c.provider.Behave(oidctest.Behavior{TokenLifetime: 5 * time.Second})
	c.Configure(c.provider.Block("idp", "userinfo on;") + oidcServer)
	c.Start()
	b := c.logIn("ann", 0)
	c.provider.Behave(oidctest.Behavior{Intercept: oidctest.FailAt("/userinfo", oidctest.Respond(500, ""))})
	c.Await("a refresh", func() error {
		if !strings.Contains(c.Nodes[0].Log(), "keeps its old UserInfo") {
			return fmt.Errorf("the response is %v", b.Get(c.Nodes[0].Addr, "/"))
		}
		return c.checkResponses(b, "200 ann "+strconv.Itoa(c.provider.Stats().Refreshes))
	})
	if text, exitCode := c.Nodes[0].Status(); exitCode == 0 || !strings.Contains(text, "/userinfo: status 500") {
		t.Errorf("exit code %d:\n%s", exitCode, text)
	}
	c.Nodes[1].Quit()
	c.Binary = lastRelease
	c.Nodes[1].Start()
	c.AwaitFormed()
	c.expect(b, "200 ann ")
}
