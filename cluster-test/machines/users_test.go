package machines

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"sync"
	"time"

	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/tick"
)

// requestTimeout is how long a user waits for a response.
const requestTimeout = 30 * time.Second

// errLoggedOut means that a user has reached a backend without the session.
var errLoggedOut = errors.New("the user has lost the login")

// newClient adds a host that keeps its ARP entries for an hour, as a router does. It finds a new holder only by its announcements.
func newClient(n *network.Network, addr string) *network.Host {
	host := n.Host("client", addr)
	host.IP("ntable change name arp_cache dev eth0 base_reachable 3600000 delay_probe 3600000")
	return host
}

// newBrowser returns a client on host that keeps cookies. It opens a connection to addr for each request, whatever its URL.
func newBrowser(host *network.Host, addr string, jar http.CookieJar) *http.Client {
	return &http.Client{Jar: jar, Timeout: requestTimeout, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return host.Dial(ctx, "tcp", addr+":80") },
	}}
}

// users are logged in to the example application, which keeps each session on one backend.
type users struct {
	*cluster
	host *network.Host
	addr string
	jars []http.CookieJar
}

// logIn logs in users from host through addr, until both backends have two.
func (c *cluster) logIn(host *network.Host, addr string) *users {
	c.t.Helper()
	u := &users{cluster: c, host: host, addr: addr}
	sessions := map[string]int{}
	c.await("logins through "+addr, func() error {
		jar, _ := cookiejar.New(nil) // it never fails
		resp, err := newBrowser(host, addr, jar).PostForm("http://shop.test/webapp/login", url.Values{"user": {"alice"}})
		if err != nil {
			return err
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return errors.New(resp.Status)
		}
		u.jars = append(u.jars, jar)
		sessions[resp.Header.Get("X-Server")]++
		if sessions["app1"] < 2 || sessions["app2"] < 2 {
			return fmt.Errorf("sessions by backend: %v", sessions)
		}
		return nil
	})
	return u
}

// visit requests each user's account from addr, and returns the first error.
func (u *users) visit(addr string) error {
	for _, jar := range u.jars {
		resp, err := newBrowser(u.host, addr, jar).Get("http://shop.test/webapp/me")
		if err != nil {
			return err
		}
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		switch {
		case err != nil:
			return err
		case resp.StatusCode == http.StatusUnauthorized:
			return errLoggedOut
		case resp.StatusCode != http.StatusOK:
			return fmt.Errorf("%s: %s", resp.Status, body)
		}
	}
	return nil
}

// awaitServed waits until all users get their account. A lost login fails the test at once.
func (u *users) awaitServed() {
	u.t.Helper()
	u.await("service on "+u.addr, func() error {
		err := u.visit(u.addr)
		if errors.Is(err, errLoggedOut) {
			u.t.Fatal(err)
		}
		return err
	})
}

// checkServedByEachNode checks the logins on the nodes' own addresses.
func (u *users) checkServedByEachNode() {
	u.t.Helper()
	for _, m := range u.nodes {
		if err := u.visit(m.address()); err != nil {
			u.t.Errorf("%s: %v", m.name, err)
		}
	}
}

// checkServedDuring lets the users visit the site while do runs. No login may be lost, and at most maxFailures requests may fail.
func (u *users) checkServedDuring(maxFailures int, do func()) {
	u.t.Helper()
	ctx, cancel := context.WithCancel(u.t.Context())
	var visitor sync.WaitGroup
	defer visitor.Wait()
	defer cancel()
	visitor.Go(func() {
		visits := 0
		failures := 0
		for ; tick.Sleep(ctx, 500*time.Millisecond); visits++ {
			switch err := u.visit(u.addr); {
			case errors.Is(err, errLoggedOut):
				u.t.Error(err)
				return
			case err != nil:
				failures++
				u.t.Logf("%s: %v", time.Now().UTC().Format(time.TimeOnly), err)
			}
		}
		u.t.Logf("%d of %d visits failed", failures, visits)
		if failures > maxFailures {
			u.t.Errorf("%d requests failed, want at most %d", failures, maxFailures)
		}
	})
	do()
}
