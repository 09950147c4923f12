package clustering

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// affinityWorkers is the number of concurrent requests.
const affinityWorkers = 8

// affinityTest tracks whether clients stay on their backend, by sticky cookie or by learned session.
type affinityTest struct {
	c       *harness.Cluster
	http    *http.Client
	clients []*affinityClient

	cookies, sessions         atomic.Int64 // requests after a failure
	cookiesLost, sessionsLost atomic.Int64 // those that reached a different backend
	recentLost                atomic.Int64 // sessionsLost that were created just as their node was killed
}

// affinityClient has a sticky cookie or a session ID.
type affinityClient struct {
	path, cookie, server string
	recent               bool // created just as its node was killed
}

// startAffinityTest starts three nodes with two upstreams over three backends that respond with their names.
func startAffinityTest(t *testing.T) *affinityTest {
	t.Helper()
	return startAffinityTestWith(t, 3, testbuild.Weir(t))
}

// startAffinityTestWith is like startAffinityTest with a given node count and binary.
func startAffinityTestWith(t *testing.T, nodes int, program string) *affinityTest {
	t.Helper()
	l := &affinityTest{
		c:    harness.NewCluster(t, nodes),
		http: &http.Client{Timeout: harness.Timeout, Transport: &http.Transport{MaxIdleConnsPerHost: affinityWorkers}},
	}
	t.Cleanup(l.http.CloseIdleConnections)
	l.c.Binary = program
	var servers strings.Builder
	for _, name := range []string{"one", "two", "three"} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Server", name) }))
		t.Cleanup(s.Close)
		fmt.Fprintf(&servers, "server %s; ", strings.TrimPrefix(s.URL, "http://"))
	}
	for _, n := range l.c.Nodes {
		n.HTTP = fmt.Sprintf("upstream app { zone app 1m; %[1]s sticky cookie srv; } "+
			"upstream shop { zone shop 1m; %[1]s sticky learn create=$arg_new lookup=$cookie_srv zone=sessions:8m sync; } "+
			"server { listen %[2]s; location / { proxy_pass http://app; } location /shop { proxy_pass http://shop; } }", &servers, n.Addr)
		n.WriteConf()
	}
	l.c.Start()
	for _, n := range l.c.Nodes {
		l.c.Await("keys on "+n.Name, func() error {
			c := affinityClient{path: "/"}
			if err := l.request(&c, n, ""); err != nil || len(c.cookie) < 60 {
				return fmt.Errorf("cookie %q, %w", c.cookie, err)
			}
			return nil
		})
	}
	return l
}

// request sends a client's request and stores the result in the client.
func (l *affinityTest) request(c *affinityClient, n *harness.Node, query string) error {
	ctx, cancel := context.WithTimeout(l.c.T.Context(), harness.Timeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.Addr+c.path+query, nil)
	if err != nil {
		return err
	}
	if c.cookie != "" {
		r.AddCookie(&http.Cookie{Name: "srv", Value: c.cookie})
	}
	resp, err := l.http.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	for _, k := range resp.Cookies() {
		c.cookie = k.Value
	}
	c.server = resp.Header.Get("X-Server")
	return nil
}

// addClients creates one client of each kind on a node.
func (l *affinityTest) addClients(n *harness.Node, recent bool) error {
	session := &affinityClient{path: "/shop", cookie: fmt.Sprint("session", len(l.clients)), recent: recent}
	cookie := &affinityClient{path: "/", recent: recent}
	if err := l.request(cookie, n, ""); err != nil {
		return err
	}
	if err := l.request(session, n, "?new="+session.cookie); err != nil {
		return err
	}
	l.clients = append(l.clients, cookie, session)
	return nil
}

// revisitAll sends each client's next request to one of the nodes.
func (l *affinityTest) revisitAll(nodes []*harness.Node) {
	var next atomic.Int64
	var workers sync.WaitGroup
	for range affinityWorkers {
		workers.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(l.clients); i = int(next.Add(1)) - 1 {
				c := l.clients[i]
				was := c.server
				err := l.request(c, nodes[i/2%len(nodes)], "")
				if err != nil {
					l.c.T.Error(err)
				}
				visits := &l.cookies
				losses := &l.cookiesLost
				if c.path == "/shop" {
					visits = &l.sessions
					losses = &l.sessionsLost
				}
				visits.Add(1)
				if c.server != was {
					losses.Add(1)
				}
				if c.server != was && c.recent && c.path == "/shop" {
					l.recentLost.Add(1)
				}
			}
		})
	}
	workers.Wait()
}

// trial creates clients on all nodes, the last ones on victim, which is killed immediately. All clients then visit the
// other nodes, the restarted victim, and every node after a key rotation.
func (l *affinityTest) trial(victim *harness.Node, clients int) {
	t := l.c.T
	t.Helper()
	for i := range clients {
		if err := l.addClients(l.c.Nodes[i%len(l.c.Nodes)], false); err != nil {
			t.Fatal(err)
		}
	}
	l.c.Settle()
	for range clients / 100 {
		<-time.After(10 * time.Millisecond) // 100 clients a second
		if err := l.addClients(victim, true); err != nil {
			t.Fatal(err)
		}
	}
	victim.Kill()
	l.revisitAll(l.c.Running())
	victim.Start()
	l.revisitAll([]*harness.Node{victim}) // as soon as it accepts clients
	l.c.AwaitFormed()
	victim.CLI("cluster", "keys", "rotate", "sticky")
	l.revisitAll(l.c.Running())
}

// check fails the test if any cookie is lost, or more than limit per 10,000 of the sessions created well before their
// node was killed.
func (l *affinityTest) check(limit int64) {
	t := l.c.T
	t.Helper()
	if n := l.cookiesLost.Load(); n > 0 {
		t.Errorf("%d of %d visits with cookies were routed to another server", n, l.cookies.Load())
	}
	if n := l.sessionsLost.Load() - l.recentLost.Load(); n*10_000 > limit*l.sessions.Load() {
		t.Errorf("%d of %d visits with sessions were routed to another server", n, l.sessions.Load())
		for _, node := range l.c.Nodes {
			t.Logf("%s:\n%s", node.Name, node.Log())
		}
	}
}

// TestAffinitySurvivesRapidRestarts restarts each node as soon as the previous one accepts clients, with new and
// returning clients throughout.
func TestAffinitySurvivesRapidRestarts(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	l := startAffinityTest(t)
	for i := range 100 {
		if err := l.addClients(l.c.Nodes[i%len(l.c.Nodes)], false); err != nil {
			t.Fatal(err)
		}
	}
	for round := range 6 {
		n, next := l.c.Nodes[round%3], l.c.Nodes[(round+1)%3]
		for range 20 {
			if err := l.addClients(n, false); err != nil {
				t.Fatal(err)
			}
		}
		n.Quit()
		l.revisitAll([]*harness.Node{next})
		n.Start()
		l.revisitAll([]*harness.Node{n})
	}
	l.check(0)
}

// TestMeasureClusterSessionAffinity uses many clients and kills each node twice. All cookies and 99.9% of sessions must
// survive.
func TestMeasureClusterSessionAffinity(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	l := startAffinityTest(t)
	const rounds = 6
	for i := range rounds {
		l.trial(l.c.Nodes[i%len(l.c.Nodes)], 1000)
	}
	l.recentLost.Store(0) // count these as losses too
	l.check(10)
	measured.Record(t, "session affinity on three nodes across a crash, a restart and a key rotation", rounds, fmt.Sprintf(
		"%d of %d requests with sticky cookies reached their backend, %d of %d with learned sessions",
		l.cookies.Load()-l.cookiesLost.Load(), l.cookies.Load(), l.sessions.Load()-l.sessionsLost.Load(), l.sessions.Load()))
}
