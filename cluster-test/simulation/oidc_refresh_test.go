package simulation

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/oidctest"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

const refreshingTokenLifetime = 4 * time.Second

// refreshingSite requires a login with a provider that rotates its refresh tokens. It shows the user and the number of refreshes.
type refreshingSite struct {
	*nodetest.Cluster
	provider  *oidctest.Server
	transport *http.Transport
	users     []*refreshingUser
	avoided   atomic.Pointer[nodetest.Node] // users send it no new request
	stopping  atomic.Pointer[nodetest.Node] // it may refuse or close connections
}

type refreshingUser struct {
	*oidctest.Browser
	refreshes atomic.Int64
}

func startRefreshingSite(c *nodetest.Cluster) *refreshingSite {
	machine := c.Network.AddMachine()
	l, err := machine.NewProcess().Listen("tcp", fmt.Sprint(machine.Addr, ":9443"))
	c.Must(err)
	s := &refreshingSite{Cluster: c, transport: &http.Transport{DialContext: c.Clients.Dial, MaxIdleConnsPerHost: 20}}
	s.provider, err = oidctest.Serve(l, c.T.TempDir())
	c.Must(err)
	c.T.Cleanup(s.provider.Close)
	s.delayResponses(func(string) {})
	c.Start(s.provider.Block("idp", "logout_uri /logout;") + `server { listen 80; auth_oidc idp;
		location / { try_files /none @show; } location @show { return 200 "$oidc_claim_sub $oidc_claim_generation"; } }`)
	return s
}

// delayResponses makes the provider slow enough for a user's requests to overlap a refresh. hold may delay a user's refresh further.
func (s *refreshingSite) delayResponses(hold func(user string)) {
	intercept := func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
		serve(w, r) // the response stays in a buffer
		if token := r.Form.Get("refresh_token"); token != "" {
			time.Sleep(300 * time.Millisecond)
			hold(s.provider.UserOf(token))
		}
	}
	s.provider.Behave(oidctest.Behavior{TokenLifetime: refreshingTokenLifetime, Intercept: intercept})
}

// logIn starts a login on one node, sends the callback to the next, and uses the session on the third at once.
func (s *refreshingSite) logIn(user string) *oidctest.Browser {
	s.T.Helper()
	addr := func(i int) string { return s.Nodes[(len(s.users)+i)%len(s.Nodes)].Addr.String() }
	b := &oidctest.Browser{User: user, Provider: s.provider.Provider, Transport: s.transport}
	_, err := b.LogIn(addr(0), addr(1), "/")
	s.Must(err)
	if got := b.Get(addr(2), "/").String(); !strings.HasPrefix(got, "200 "+user+" ") {
		s.T.Fatalf("the request after the callback of %s gets %q", user, got)
	}
	return b
}

// addUser adds a user who keeps sending requests to all nodes at once.
func (s *refreshingSite) addUser() (stop func()) {
	u := &refreshingUser{Browser: s.logIn(fmt.Sprint("user", len(s.users)))}
	s.users = append(s.users, u)
	return repeatInBackground(time.Second, func() {
		var requests sync.WaitGroup
		for _, n := range s.Others(s.avoided.Load()) {
			requests.Go(func() { s.visit(u, n) })
		}
		requests.Wait()
	})
}

func (s *refreshingSite) visit(u *refreshingUser, n *nodetest.Node) {
	wasStopping := s.stopping.Load() == n
	resp := u.Get(n.Addr.String(), "/")
	if resp.Status == 0 && (wasStopping || s.stopping.Load() == n) {
		return
	}
	var refreshes int64
	if _, err := fmt.Sscanf(resp.String(), "200 "+u.User+" %d", &refreshes); err != nil && !s.T.Failed() {
		s.T.Errorf("%s gets %.80q from %s", u.User, resp, n)
	}
	u.refreshes.Store(refreshes)
}

// awaitRefreshes waits until a refresh of each user's session has begun and ended.
func (s *refreshingSite) awaitRefreshes(after string) {
	s.T.Helper()
	before := map[*refreshingUser]int64{}
	for _, u := range s.users {
		before[u] = u.refreshes.Load()
	}
	s.AwaitWithin(30*time.Second, "refreshes after "+after, func() error {
		for _, u := range s.users {
			if u.refreshes.Load() < before[u]+2 {
				return fmt.Errorf("the session of %s is not refreshed; the provider has seen %+v", u.User, s.provider.Stats())
			}
		}
		return nil
	})
}

// expect ends the test unless the response of each running node begins with want.
func (s *refreshingSite) expect(b *oidctest.Browser, want string) {
	s.T.Helper()
	for _, n := range s.Running() {
		if got := b.Clone().Get(n.Addr.String(), "/").String(); !strings.HasPrefix(got, want) {
			s.T.Fatalf("%s gets %.80q from %s, want %q", b.User, got, n, want)
		}
	}
}

// killDuringRefresh kills a node while it waits for the new tokens of a user.
func (s *refreshingSite) killDuringRefresh(n *nodetest.Node, b *oidctest.Browser) {
	var isHeld atomic.Bool
	s.delayResponses(func(user string) {
		if user == b.User {
			isHeld.Store(true)
			time.Sleep(5 * time.Second)
		}
	})
	defer repeatInBackground(500*time.Millisecond, func() { b.Get(n.Addr.String(), "/") })()
	s.Await("the refresh of "+b.User, func() error {
		if !isHeld.Load() {
			return errors.New("it has not reached the provider")
		}
		return nil
	})
	n.Kill()
}

func TestOIDCSessionsSurviveRestartsAndFailures(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		const numUsers = 12
		s := startRefreshingSite(c)
		for range numUsers {
			defer s.addUser()()
			time.Sleep(refreshingTokenLifetime / numUsers)
		}
		for _, n := range c.Nodes {
			s.stopping.Store(n)
			n.Quit()
			n.Start()
			s.stopping.Store(nil)
			c.AwaitFormed()
		}
		s.awaitRefreshes("a rolling restart")

		// The leader dies with exactly one refresh in flight, while the other nodes' refreshes wait for it.
		leader := c.Leader()
		s.avoided.Store(leader)
		s.awaitRefreshes("the leader's last request")
		unlucky := s.logIn("unlucky")
		leaving := s.logIn("leaving")
		s.killDuringRefresh(leader, unlucky)
		s.awaitRefreshes("the leader's death")
		s.expect(unlucky, "200 unlucky ") // for a minute

		s.expect(leaving, "200 leaving ")
		leaving.Clone().Get(c.Running()[0].Addr.String(), "/logout")
		s.expect(leaving, "302")
		leader.Start()
		s.expect(leaving, "302")
		s.avoided.Store(nil)
		s.awaitRefreshes("the leader's return")
		s.expect(leaving, "302")
		if stats := s.provider.Stats(); stats.ReusedRefreshTokens != 0 || stats.Logins != numUsers+2 {
			c.T.Errorf("the provider has seen %+v", stats)
		}
	})
}
