package nodetest

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/host"
)

const requestTimeout = 15 * time.Second

// User is a browser. It keeps its connections, and sends its cookies to every node. Only one goroutine may use it.
type User struct {
	Cookies map[string]string
	Backend string // the name of the one that has its login
	client  *http.Client
}

// NewUser returns a user without cookies.
func (c *Cluster) NewUser() *User { return NewUserOn(c.Clients, requestTimeout) }

// NewUserOn returns a user on any machine, who gives up a request after a timeout.
func NewUserOn(h host.Host, timeout time.Duration) *User {
	transport := &http.Transport{DialContext: h.Dial}
	return &User{Cookies: map[string]string{}, client: &http.Client{Transport: transport, Timeout: timeout}}
}

// Get requests a path from an address, which needs no port for 80. It returns the body if the status is 200, and otherwise the
// status and the body, or the error.
func (u *User) Get(addr, path string) string { return u.send(http.MethodGet, addr, path, nil) }

// Post is like Get, with a request body.
func (u *User) Post(addr, path string, body io.Reader) string {
	return u.send(http.MethodPost, addr, path, body)
}

func (u *User) send(method, addr, path string, requestBody io.Reader) string {
	request, err := http.NewRequest(method, "http://"+addr+path, requestBody)
	if err != nil {
		return err.Error()
	}
	for name, value := range u.Cookies {
		request.AddCookie(&http.Cookie{Name: name, Value: value})
	}
	response, err := u.client.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	for _, cookie := range response.Cookies() {
		u.Cookies[cookie.Name] = cookie.Value
	}
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err.Error()
	}
	text := strings.TrimSpace(string(body))
	if response.StatusCode != http.StatusOK {
		return response.Status + ": " + text
	}
	return text
}

// Close closes the user's idle connections.
func (u *User) Close() { u.client.CloseIdleConnections() }

// Get is like User.Get, on a new connection and without cookies.
func (c *Cluster) Get(addr, path string) string {
	u := c.NewUser()
	defer u.Close()
	return u.Get(addr, path)
}

// Get is like Cluster.Get, for port 80 of the node.
func (n *Node) Get(path string) string { return n.cluster.Get(n.Addr.String(), path) }

// LogIn returns new users, who log in through the running nodes in turn.
func (c *Cluster) LogIn(count int) (users []*User) {
	c.T.Helper()
	nodes := c.Running()
	for i := range count {
		u := c.NewUser()
		n := nodes[i%len(nodes)]
		u.Backend = u.Get(n.Addr.String(), "/login")
		if u.Cookies[SessionCookie] == "" {
			c.T.Fatalf("a login through %s fails: %s", n, u.Backend)
		}
		users = append(users, u)
	}
	return users
}

// CheckLogins returns an error unless each user is still logged in through each running node.
func (c *Cluster) CheckLogins(users []*User) error {
	for _, n := range c.Running() {
		for i, u := range users {
			if got := u.Get(n.Addr.String(), "/account"); got != u.Backend {
				return fmt.Errorf("user %d has logged in at %s, and gets %q through %s", i, u.Backend, got, n)
			}
		}
	}
	return nil
}

// CheckBackends returns an error unless new clients of the node reach exactly the backends in want, such as "a b".
func (n *Node) CheckBackends(want string) error {
	var names []string
	for range 12 {
		names = append(names, n.Get("/"))
	}
	slices.Sort(names)
	if got := strings.Join(slices.Compact(names), " "); got != want {
		return fmt.Errorf("new clients of %s get %q, want %q", n, got, want)
	}
	return nil
}

// AwaitBackends waits until CheckBackends succeeds on all running nodes.
func (c *Cluster) AwaitBackends(want string) {
	c.T.Helper()
	c.AwaitOnAll("the backends", func(n *Node) error { return n.CheckBackends(want) })
}
