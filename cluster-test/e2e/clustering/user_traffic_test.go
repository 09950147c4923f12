package clustering

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/tick"
)

// siteUser must stay on the backend of its first request.
type siteUser struct {
	path, cookie, backend string
}

// userTraffic keeps logging users in to a LoginSite, and sends each visit of a returning user to a random node.
type userTraffic struct {
	site    *harness.LoginSite
	cancel  context.CancelFunc
	clients sync.WaitGroup
	visits  []atomic.Int64 // by client
}

// startUserTraffic starts one client for each way to keep a user on a backend: a learned session, a sticky cookie and a hash.
func startUserTraffic(s *harness.LoginSite) *userTraffic {
	paths := []struct{ login, visit string }{
		{login: "/?login=", visit: "/?sid="},
		{login: "/cookie?", visit: "/cookie?"},
		{login: "/hash?user=", visit: "/hash?user="},
	}
	ctx, cancel := context.WithCancel(s.T.Context())
	u := &userTraffic{site: s, cancel: cancel, visits: make([]atomic.Int64, len(paths))}
	for i, path := range paths {
		u.clients.Go(func() {
			var users []siteUser
			for !s.T.Failed() && tick.Sleep(ctx, 5*time.Millisecond) {
				id := fmt.Sprint(s.IDs.Add(1))
				user := siteUser{path: path.login + id}
				u.visit(&user)
				user.path = path.visit + id
				users = append(users, user)
				for range 3 {
					u.visit(&users[rand.N(len(users))])
					u.visits[i].Add(1)
				}
			}
		})
	}
	return u
}

func (u *userTraffic) stop() {
	u.cancel()
	u.clients.Wait()
	u.site.T.Logf("visits with a learned session, a cookie and a hash: %d, %d, %d", u.visits[0].Load(), u.visits[1].Load(), u.visits[2].Load())
}

// awaitVisits waits until each client has made enough further visits to have reached all nodes. It ends a test that has failed.
func (u *userTraffic) awaitVisits() {
	t := u.site.T
	t.Helper()
	for i := range u.visits {
		want := u.visits[i].Load() + 50
		u.site.Await("returning users", func() error {
			if t.Failed() {
				u.site.DumpLogs()
				t.FailNow()
			}
			if got := u.visits[i].Load(); got < want {
				return fmt.Errorf("client %d has made %d of %d visits", i, got, want)
			}
			return nil
		})
	}
}

// visit sends the user's request to a running node. As a browser does, it tries another one if that node was stopped before it responded.
func (u *userTraffic) visit(user *siteUser) {
	t := u.site.T
	for {
		n := u.site.Nodes[rand.N(len(u.site.Nodes))]
		outages := n.Outages.Load()
		if !n.Running.Load() {
			continue
		}
		response, err := u.send(n, user)
		if err != nil && (!n.Running.Load() || n.Outages.Load() != outages) {
			continue
		}
		if err == nil {
			err = user.readResponse(response)
		}
		if err != nil {
			t.Errorf("GET %s on %s: %v", user.path, n.Name, err)
		}
		return
	}
}

func (u *userTraffic) send(n *harness.Node, user *siteUser) (*http.Response, error) {
	r, err := http.NewRequest(http.MethodGet, "http://"+n.Addr+user.path, nil)
	if err != nil {
		return nil, err
	}
	if user.cookie != "" {
		r.Header.Set("Cookie", user.cookie)
	}
	return u.site.Client.Do(r)
}

// readResponse records the user's backend and cookie. It returns an error if the request has failed or reached another backend.
func (user *siteUser) readResponse(response *http.Response) error {
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return err
	case response.StatusCode != http.StatusOK:
		return fmt.Errorf("status %s", response.Status)
	case user.backend != "" && user.backend != string(body):
		return fmt.Errorf("the user has moved from backend %s to %s", user.backend, body)
	}
	user.backend = string(body)
	if cookie := response.Header.Get("Set-Cookie"); cookie != "" {
		user.cookie, _, _ = strings.Cut(cookie, ";")
	}
	return nil
}
