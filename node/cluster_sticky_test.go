package node

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/lb/sticky"
)

// stickyClient is a client bound to one server by a cookie or a learned session.
type stickyClient struct {
	url    string // without the node
	cookie string // the value of srv
	server string
}

// usesLearnedSession reports whether the client has a learned session rather than a weir cookie.
func (c *stickyClient) usesLearnedSession() bool { return strings.HasPrefix(c.url, "8081") }

// request sends a request to a node and stores the cookie that it sets.
func (c *stickyClient) request(t *testing.T, s *testCluster, node int, query string) (server string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, "GET", fmt.Sprintf("http://%s%d:%s%s", s.net, node, c.url, query), nil)
	if err != nil {
		t.Fatal(err)
	}
	if c.cookie != "" {
		r.AddCookie(&http.Cookie{Name: "srv", Value: c.cookie})
	}
	r.Close = true // see testNode.get
	response, err := http.DefaultTransport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	for _, k := range response.Cookies() {
		if k.Name == "srv" {
			c.cookie = k.Value
		}
	}
	return response.Header.Get("App")
}

// Clients keep their server on every node, across restarts and key rotations.
func TestStickinessAcrossNodes(t *testing.T) {
	t.Parallel()
	s := newTestCluster(t)
	servers := fmt.Sprintf("server %s; server %s; server %s;", startBackend(t, "one"), startBackend(t, "two"), startBackend(t, "three"))
	conf := func(i int) string {
		return s.conf(i, 3, fmt.Sprintf("upstream app { zone app 64k; %[1]s sticky cookie srv; }"+
			"upstream shop { zone shop 64k; %[1]s sticky learn create=$arg_new lookup=$cookie_srv zone=sessions:64k sync; }"+
			"server { listen %[2]s%[3]d:8081; location / { proxy_pass http://shop; } }", servers, s.net, i))
	}
	nodes := map[int]*testNode{}
	for i := 1; i <= 3; i++ {
		nodes[i] = s.startNode(t, i, conf(i))
	}
	for i, l := range nodes {
		eventually(t, "three members", func() bool { return l.numAlive() == 3 })
		eventually(t, "encrypted cookies", func() bool {
			var c stickyClient
			c.url = "8080/"
			c.request(t, s, i, "")
			return len(c.cookie) == 76
		})
		eventually(t, "the first committed key", func() bool { return len(l.cluster.State().KeyRing(state.StickyKeyRing)) > 0 })
	}
	var clients []*stickyClient
	for n := range 45 {
		c := &stickyClient{url: "8080/"}
		c.server = c.request(t, s, 1+n%3, "")
		l := &stickyClient{url: "8081/", cookie: fmt.Sprint("session", n)}
		l.server = l.request(t, s, 1+n%3, "?new="+l.cookie)
		clients = append(clients, c, l)
	}
	stay := func(when string, at ...int) {
		t.Helper()
		for _, i := range at { // sessions not yet replicated are queried, but with a short timeout
			f := nodes[i].syncer
			eventually(t, "all sessions on each node", func() bool {
				return !slices.ContainsFunc(clients, func(c *stickyClient) bool {
					_, known := f.Balancer.FindSession("sessions", sticky.SessionKeyOf([]byte(c.cookie)))
					return c.usesLearnedSession() && !known
				})
			})
		}
		for n, c := range clients {
			for _, i := range at {
				if got := c.request(t, s, i, ""); got != c.server {
					t.Errorf("%s: client %d of %s moves from %s to %s on node %d", when, n, c.url, c.server, got, i)
				}
			}
		}
	}
	stay("at once", 1, 2, 3)
	nodes[1].stop(t)
	stay("one node has stopped", 2, 3)
	nodes[1] = s.startNode(t, 1, conf(1))
	eventually(t, "three members again", func() bool { return nodes[1].numAlive() == 3 })
	stay("it is back", 1, 2, 3)

	before := map[*stickyClient]string{}
	for _, c := range clients {
		before[c] = c.cookie
	}
	nodes[2].propose(t, &state.CreateKey{Ring: state.StickyKeyRing, ID: 60000, Secret: bytes.Repeat([]byte{7}, 32)})
	nodes[3].propose(t, &state.ActivateKey{Ring: state.StickyKeyRing, ID: 60000}) // immediately, before all nodes have the key
	for _, l := range nodes {
		eventually(t, "the new key on each node", func() bool {
			return slices.ContainsFunc(l.cluster.State().KeyRing(state.StickyKeyRing), func(k state.Key) bool { return k.ID == 60000 })
		})
	}
	stay("with a new key", 3, 2, 1)
	for n, c := range clients {
		if c.usesLearnedSession() != (before[c] == c.cookie) {
			t.Errorf("the cookie of client %d of %s was renewed: %t", n, c.url, before[c] != c.cookie)
		}
	}
}

// A client that arrives before the cluster forms keeps its server afterwards, on every node.
func TestStickinessBeforeClusterForms(t *testing.T) {
	t.Parallel()
	s := newTestCluster(t)
	http := fmt.Sprintf("upstream app { zone app 64k; server %s; server %s; server %s; sticky cookie srv; }",
		startBackend(t, "one"), startBackend(t, "two"), startBackend(t, "three"))
	nodes := []*testNode{s.startNode(t, 1, s.conf(1, 3, http))}
	var clients []*stickyClient
	for range 6 {
		c := &stickyClient{url: "8080/"}
		c.server = c.request(t, s, 1, "")
		if len(c.cookie) != 76 {
			t.Fatalf("the cookie is %q", c.cookie)
		}
		clients = append(clients, c)
	}
	for i := 2; i <= 3; i++ {
		nodes = append(nodes, s.startNode(t, i, s.conf(i, 3, http)))
	}
	for i, l := range nodes {
		eventually(t, "committed keys", func() bool { return len(l.cluster.State().KeyRing(state.StickyKeyRing)) > 0 })
		for n, c := range clients {
			if got := c.request(t, s, i+1, ""); got != c.server {
				t.Errorf("client %d moves from %s to %s on node %d", n, c.server, got, i+1)
			}
		}
	}
}
