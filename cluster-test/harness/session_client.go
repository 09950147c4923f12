package harness

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// sessionClient signs in once and keeps its cookies. It uses one node and fails over to the next, as a browser does
// with a name's addresses.
type sessionClient struct {
	cluster   *Cluster
	name      string
	server    string // the only backend that knows the session
	nodeIndex int
	http      *http.Client
}

// SessionClients is a group of clients that send requests continuously.
type SessionClients struct {
	list      []*sessionClient
	Requests  atomic.Int64
	echoes    atomic.Int64 // WebSocket round trips
	Failovers atomic.Int64

	mu       sync.Mutex
	Failures []string // one line each
}

// sharedCookieJar treats all nodes as addresses of one host name, as a browser would.
type sharedCookieJar struct{ http.CookieJar }

func (j sharedCookieJar) SetCookies(u *url.URL, cookies []*http.Cookie) {
	j.CookieJar.SetCookies(&url.URL{Scheme: "http", Host: "shop.test", Path: u.Path}, cookies)
}

func (j sharedCookieJar) Cookies(u *url.URL) []*http.Cookie {
	return j.CookieJar.Cookies(&url.URL{Scheme: "http", Host: "shop.test", Path: u.Path})
}

// LoginClients signs in clients, spread over the nodes.
func (c *Cluster) LoginClients(clients int) *SessionClients {
	c.T.Helper()
	var vs SessionClients
	for i := range clients {
		jar, err := cookiejar.New(nil)
		if err != nil {
			c.T.Fatal(err)
		}
		way := c.Transport()
		if i%3 == 2 {
			way.Protocols = new(http.Protocols)
			way.Protocols.SetUnencryptedHTTP2(true)
		}
		v := &sessionClient{cluster: c, name: fmt.Sprint("visitor-", i), nodeIndex: i % len(c.Nodes), http: &http.Client{
			Jar: sharedCookieJar{jar}, Timeout: Timeout, Transport: way,
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		}}
		c.T.Cleanup(v.http.CloseIdleConnections)
		c.Await("the login of "+v.name, func() error { // a newly formed cluster has no cookie keys yet
			v.server, err = v.login()
			return err
		})
		vs.list = append(vs.list, v)
	}
	return &vs
}

// node returns the node that the client currently uses.
func (v *sessionClient) node() *Node { return v.cluster.Nodes[v.nodeIndex] }

func (v *sessionClient) login() (server string, err error) {
	resp, err := v.http.PostForm("http://"+v.node().Addr+"/webapp/login", url.Values{"user": {v.name}})
	if err != nil {
		return "", err
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusSeeOther {
		return "", fmt.Errorf("login: %s", resp.Status)
	}
	const minEncryptedLen = 60
	if !slices.ContainsFunc(resp.Cookies(), func(k *http.Cookie) bool { return k.Name == "srv_id" && len(k.Value) > minEncryptedLen }) {
		return "", fmt.Errorf("login: no encrypted cookie: %q", resp.Header["Set-Cookie"])
	}
	return resp.Header.Get("X-Server"), nil
}

// checkSession asks a node which user is signed in. told reports whether a response arrived.
func (v *sessionClient) checkSession(ctx context.Context, n *Node) (notified bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.Reach.Load(), cancel)()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.Addr+"/webapp/me", nil)
	if err != nil {
		return false, err
	}
	resp, err := v.http.Do(req)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return false, err
	}
	want := fmt.Sprintf(`{"server":%q,"user":%q}`, v.server, v.name)
	if resp.StatusCode != http.StatusOK || strings.TrimSpace(string(body)) != want {
		return true, fmt.Errorf("%s: %s, want %s", resp.Status, body, want)
	}
	return true, nil
}

// request sends one request, failing over if the node is down. An error means that a request or a session was lost.
func (v *sessionClient) request(ctx context.Context) (moved bool, err error) {
	for ; ; moved = true {
		n := v.node()
		wasRunning := n.Running.Load()
		before := n.Outages.Load()
		notified, err := v.checkSession(ctx, n)
		// The node may have restarted in the meantime.
		if err == nil || notified || ctx.Err() != nil || (wasRunning && n.Outages.Load() == before) {
			return moved, err
		}
		v.failOver(ctx)
	}
}

// failOver switches to the next running node, waiting for one if necessary.
func (v *sessionClient) failOver(ctx context.Context) {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for v.nodeIndex++; ; v.nodeIndex++ {
		v.nodeIndex %= len(v.cluster.Nodes)
		if v.node().Running.Load() {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// RunDuring has all clients send requests while scenario runs, and at least once afterwards.
func (vs *SessionClients) RunDuring(c *Cluster, scenario func()) {
	c.T.Helper()
	notified := make(chan struct{})
	var all sync.WaitGroup
	for _, v := range vs.list {
		all.Go(func() {
			for over := false; !over; {
				select {
				case <-notified:
					over = true
				case <-time.After(10 * time.Millisecond):
				}
				vs.request(c.T.Context(), v)
			}
		})
	}
	for i := range len(vs.list) / 6 {
		all.Go(func() { vs.echo(c, i, notified) })
	}
	func() {
		defer close(notified) // even if the scenario ends the test
		scenario()
	}()
	all.Wait()
	for i, line := range vs.Failures {
		if i < 10 {
			c.T.Error("lost:", line)
		}
	}
	if len(vs.Failures) > 0 {
		c.DumpLogs()
	}
	c.T.Logf("%d clients, %d requests, %d WebSocket echoes, %d failovers to another node, %d lost",
		len(vs.list), vs.Requests.Load(), vs.echoes.Load(), vs.Failovers.Load(), len(vs.Failures))
}

func (vs *SessionClients) request(ctx context.Context, v *sessionClient) {
	from := v.node().Name
	moved, err := v.request(ctx)
	vs.Requests.Add(1)
	if moved {
		vs.Failovers.Add(1)
	}
	if err != nil {
		vs.recordFailure("%s from %s at %s: %v", v.name, from, v.node().Name, err)
	}
}

func (vs *SessionClients) recordFailure(format string, args ...any) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	vs.Failures = append(vs.Failures, fmt.Sprintf(format, args...))
}

// echo keeps a WebSocket open until told is closed. If it breaks, echo reconnects through another node or the node's
// new process.
func (vs *SessionClients) echo(c *Cluster, i int, notified <-chan struct{}) {
	v := sessionClient{cluster: c, nodeIndex: i % len(c.Nodes)}
	for {
		n := v.node()
		wasRunning := n.Running.Load()
		before := n.Outages.Load()
		process := n.CurrentPID()
		err := vs.echoVia(c, n, notified)
		if err == nil {
			return
		}
		if wasRunning && n.Outages.Load() == before && n.CurrentPID() == process {
			vs.recordFailure("a WebSocket through %s: %v", n.Name, err)
			return
		}
		v.failOver(c.T.Context())
	}
}

// echoVia runs echo through one node until that node stops or becomes unreachable.
func (vs *SessionClients) echoVia(c *Cluster, n *Node, notified <-chan struct{}) error {
	conn, err := c.Clients.Dial(n.Reach.Load(), "tcp", n.Addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(n.Reach.Load(), func() { conn.Close() })()
	socket, err := OpenTunnel(conn)
	for err == nil {
		vs.echoes.Add(1)
		select {
		case <-notified:
			return nil
		case <-time.After(50 * time.Millisecond):
			err = socket.Echo()
		}
	}
	return err
}
