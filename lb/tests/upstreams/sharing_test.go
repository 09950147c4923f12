package upstreams

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/sticky"
	"github.com/weir-lb/weir/lb/tlsconfig"
)

// fakeCluster connects balancers like a cluster: updates reach the others immediately, unless they are partitioned.
type fakeCluster struct {
	mu         sync.Mutex
	keys       *sticky.KeyRing // the committed keys
	reachable  map[*fakeNode]bool
	keyQueries int

	batchDelay time.Duration // returned by PublishCounts
}

// fakeNode is one balancer of a fakeCluster.
type fakeNode struct {
	*lbtest.Balancer
	cluster        *fakeCluster
	countsReceived atomic.Int64
}

// join starts a balancer with three servers that respond with their names.
func (f *fakeCluster) join(t *testing.T, conf string, backends []*lbtest.Backend) *fakeNode {
	t.Helper()
	n := &fakeNode{cluster: f}
	n.Balancer = lbtest.New(t, func(o *lb.Options) { o.ClusterSync = n })
	writeKey(n.Balancer, "a.key", "a")
	initial, err := sticky.NewKeyRing([]sticky.Key{stickyKey(200, sticky.KeyActive)}) // until the cluster commits keys
	if err != nil {
		t.Fatal(err)
	}
	n.SetStickyKeys(initial)
	for _, b := range backends {
		conf = strings.Replace(conf, "SERVERS", "server "+b.Addr()+"; SERVERS", 1)
	}
	fixture.Load(t, n.Balancer, strings.Replace(conf, "SERVERS", "", 1))
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reachable[n] = true
	return n
}

// setPartitioned disconnects a balancer from the others, or reconnects it.
func (n *fakeNode) setPartitioned(is bool) {
	n.cluster.mu.Lock()
	defer n.cluster.mu.Unlock()
	n.cluster.reachable[n] = !is
}

func (n *fakeNode) others() (list []*fakeNode) {
	n.cluster.mu.Lock()
	defer n.cluster.mu.Unlock()
	for o, in := range n.cluster.reachable {
		if o != n && in && n.cluster.reachable[n] {
			list = append(list, o)
		}
	}
	return list
}

// Report implements lb.ClusterSync.
func (*fakeNode) Report(health.PeerReport) {}

// PublishSessions implements lb.ClusterSync.
func (n *fakeNode) PublishSessions(zone string, list []sticky.Session) {
	for _, o := range n.others() {
		o.MergeSessions(zone, list)
	}
}

// PublishCounts implements lb.ClusterSync.
func (n *fakeNode) PublishCounts(name string, list []zone.KeyRequestCount) time.Duration {
	for _, o := range n.others() {
		o.AddRateLimitCounts(name, list, 0)
		o.countsReceived.Add(1)
	}
	return n.cluster.batchDelay
}

// QuerySession implements lb.ClusterSync.
func (n *fakeNode) QuerySession(_ context.Context, zone string, key sticky.SessionKey) (l sticky.Session, ok bool) {
	for _, o := range n.others() {
		l, ok = o.FindSession(zone, key)
		if ok {
			break
		}
	}
	return l, ok
}

// QueryKey implements lb.ClusterSync.
func (n *fakeNode) QueryKey(context.Context, uint16) (none bool) {
	n.cluster.mu.Lock()
	defer n.cluster.mu.Unlock()
	n.cluster.keyQueries++
	if !n.cluster.reachable[n] {
		return false
	}
	n.SetStickyKeys(n.cluster.keys)
	return true // no keys exist besides these
}

// ShareStaple implements lb.ClusterSync.
func (*fakeNode) ShareStaple(_ context.Context, _ tlsconfig.StapleID, fetch func() error, _ func([]byte) error) error {
	return fetch()
}

// keyQueryCount returns the number of key queries so far.
func (f *fakeCluster) keyQueryCount() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.keyQueries
}

// rotate commits keys and gives them to every node except behind.
func (f *fakeCluster) rotate(t *testing.T, behind *fakeNode, list ...sticky.Key) {
	t.Helper()
	keys, err := sticky.NewKeyRing(list)
	if err != nil {
		t.Fatal(err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.keys = keys
	for n := range f.reachable {
		if n != behind {
			n.SetStickyKeys(keys)
		}
	}
}

func stickyKey(n byte, state sticky.KeyState) sticky.Key {
	return sticky.Key{ID: uint16(n), State: state, Secret: [sticky.KeySize]byte{n}}
}

func threeBackends(t *testing.T) (list []*lbtest.Backend) {
	for _, name := range []string{"1", "2", "3"} {
		list = append(list, lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, name) }))
	}
	return list
}

const cookieSite = `events {} http { access_log off; KEYS upstream u { SERVERS sticky cookie srv; }
	server { listen 127.0.0.1:8080; location / { proxy_pass http://u; } } }`

// stickyClients lists cookies with the servers they were issued for.
type stickyClients []stickyResult

// newClients sends n new clients to a node, one after another.
func newClients(t *testing.T, at *fakeNode, n int) (list stickyClients) {
	t.Helper()
	for range n {
		got := getSticky(t, at.Balancer, "/", "")
		if len(got.cookie) != 76 {
			t.Fatalf("a new client gets %q", got.cookie)
		}
		list = append(list, got)
	}
	return list
}

// visit sends all clients to a node and checks that they reach their servers. They store any new cookie.
func (c stickyClients) visit(t *testing.T, at *fakeNode, when string) (renewed int) {
	t.Helper()
	for i := range c {
		got := getSticky(t, at.Balancer, "/", c[i].cookie)
		if got.server != c[i].server {
			t.Errorf("%s: client %d moves from %s to %s", when, i, c[i].server, got.server)
		}
		if got.cookie != c[i].cookie {
			renewed++
		}
		c[i].cookie = got.cookie
	}
	return renewed
}

// await waits until a node has fetched the key of the clients' cookies, which may take longer than one request waits.
// It checks all clients, because a single one may reach its server by chance.
func (c stickyClients) await(t *testing.T, at *fakeNode) {
	t.Helper()
	moves := func(client stickyResult) bool {
		return getSticky(t, at.Balancer, "/", client.cookie).server != client.server
	}
	lbtest.Await(t, func() bool { return !slices.ContainsFunc(c, moves) }, func() string { return "the key of a cookie is not found" })
}

// TestCookiesOnEveryNode checks that a cookie encrypted by one node is valid on all others: across key rotations, on a
// lagging node and after a restart.
func TestCookiesOnEveryNode(t *testing.T) {
	t.Parallel()
	f := &fakeCluster{reachable: map[*fakeNode]bool{}}
	site := strings.Replace(cookieSite, "KEYS", "", 1)
	backends := threeBackends(t)
	a := f.join(t, site, backends)
	b := f.join(t, site, backends)
	next := sticky.KeyStaged
	active := sticky.KeyActive
	retiring := sticky.KeyRetiring
	f.rotate(t, nil, stickyKey(1, active))
	all := newClients(t, a, 20)
	if n := all.visit(t, b, "on another node"); n != 0 {
		t.Errorf("%d cookies are renewed", n)
	}
	f.rotate(t, nil, stickyKey(1, active), stickyKey(2, next))
	all.visit(t, a, "with a next key")
	f.rotate(t, b, stickyKey(1, retiring), stickyKey(2, active)) // b knows it only as the next key
	if n := all.visit(t, a, "with a new key"); n != len(all) {
		t.Errorf("%d cookies of the retiring key are renewed", n)
	}
	all.visit(t, b, "where the key is still the next")
	f.rotate(t, b, stickyKey(2, active), stickyKey(3, next))
	f.rotate(t, b, stickyKey(2, retiring), stickyKey(3, active))
	all.visit(t, a, "with the next key but one")
	all.await(t, b)
	all.visit(t, b, "on a node that did not know the key")
	if queries := f.keyQueryCount(); queries > 2 { // two if the first took more than a second
		t.Errorf("queried %d times for one key, want at most 2", queries)
	}
	c := f.join(t, site, backends)
	all.await(t, c)
	all.visit(t, c, "on a node that knows nothing yet")
	reversed := "server " + backends[2].Addr() + "; server " + backends[1].Addr() + "; server " + backends[0].Addr() + ";"
	fixture.Load(t, c.Balancer, strings.Replace(site, "SERVERS", reversed, 1))
	all.visit(t, c, "after a reload")
}

// TestCookiesOnPartitionedNodes checks that nodes that cannot decrypt a cookie pick the same server for it and leave
// the cookie unchanged, unless its key is known not to exist.
func TestCookiesOnPartitionedNodes(t *testing.T) {
	t.Parallel()
	f := &fakeCluster{reachable: map[*fakeNode]bool{}}
	site := strings.Replace(cookieSite, "KEYS", "", 1)
	backends := threeBackends(t)
	a := f.join(t, site, backends)
	b := f.join(t, site, backends)
	c := f.join(t, site, backends)
	f.rotate(t, nil, stickyKey(1, sticky.KeyActive))
	for _, n := range []*fakeNode{b, c} {
		n.setPartitioned(true)
	}
	keys, err := sticky.NewKeyRing([]sticky.Key{stickyKey(2, sticky.KeyActive)})
	if err != nil {
		t.Fatal(err)
	}
	f.keys = keys
	a.SetStickyKeys(keys)
	all := newClients(t, a, 30)
	servers := map[string]bool{}
	for i, client := range all {
		there := getSticky(t, b.Balancer, "/", client.cookie)
		elsewhere := getSticky(t, c.Balancer, "/", client.cookie)
		if there.server != elsewhere.server || there.cookie != client.cookie || elsewhere.cookie != client.cookie {
			t.Errorf("client %d: %+v, on two partitioned nodes %+v, %+v", i, client, there, elsewhere)
		}
		servers[there.server] = true
	}
	if len(servers) != 3 {
		t.Errorf("all clients were routed to %v", servers)
	}
	b.setPartitioned(false)
	b.SetStickyKeys(keys)
	all.visit(t, b, "after the cut")

	f.rotate(t, nil, stickyKey(4, sticky.KeyActive)) // the previous key was revoked
	lbtest.Await(t, func() bool { return getSticky(t, a.Balancer, "/", all[0].cookie).cookie != all[0].cookie },
		func() string { return "the cookie of a revoked key stays" })
}

// TestKeysOfFilesInCluster checks that clients keep their servers when nodes with sticky_key files form a cluster, and
// when it is dissolved.
func TestKeysOfFilesInCluster(t *testing.T) {
	t.Parallel()
	f := &fakeCluster{reachable: map[*fakeNode]bool{}}
	site := "cluster { name c; node n; secret a.key; data data; } " + strings.Replace(cookieSite, "KEYS", "sticky_key a.key;", 1)
	a := f.join(t, site, threeBackends(t))
	a.SetStickyKeys(nil) // not in a cluster yet
	all := newClients(t, a, 10)
	f.rotate(t, nil, stickyKey(1, sticky.KeyActive))
	if n := all.visit(t, a, "in the cluster"); n != len(all) {
		t.Errorf("%d cookies are renewed by the cluster's key", n)
	}
	a.SetStickyKeys(nil)
	fresh := newClients(t, a, 1)
	f.rotate(t, nil, stickyKey(1, sticky.KeyActive))
	all.visit(t, a, "in the cluster again")
	fresh.visit(t, a, "in the cluster again")
}

const learnSite = `events {} http { access_log off; upstream u { SERVERS
	sticky learn create=$arg_new lookup=$cookie_srv zone=sessions:64k sync; }
	server { listen 127.0.0.1:8080; location / { proxy_pass http://u; } } }`

// TestSessionsOnEveryNode checks that a session learned by one node is known to the others, even after that node is
// gone. A node that missed it queries the others.
func TestSessionsOnEveryNode(t *testing.T) {
	t.Parallel()
	f := &fakeCluster{reachable: map[*fakeNode]bool{}}
	backends := threeBackends(t)
	a := f.join(t, learnSite, backends)
	b := f.join(t, learnSite, backends)
	const sessions = 50
	var home stickyClients
	for i := range sessions {
		id := fmt.Sprint("session", i)
		home = append(home, stickyResult{cookie: id, server: getSticky(t, a.Balancer, "/?new="+id, "").server})
	}
	hasAllSessions := func(n *fakeNode) func() bool {
		return func() bool {
			held := 0
			n.ScanSyncedSessions(func(_ string, list []sticky.Session) bool { held += len(list); return true })
			return held == sessions
		}
	}
	lbtest.Await(t, hasAllSessions(b), func() string { return "not all sessions were replicated" })
	a.setPartitioned(true)
	check := func(at *fakeNode, when string) {
		t.Helper()
		for i, s := range home {
			if got := getSticky(t, at.Balancer, "/", s.cookie); got.server != s.server {
				t.Errorf("%s: session %d moves from %s to %s", when, i, s.server, got.server)
			}
		}
	}
	check(b, "without the node that learned it")
	if st := b.SessionSyncStats(); st.RemoteLookups != 0 || !st.HasSyncedZone || st.Sessions != sessions || st.Capacity < sessions {
		t.Errorf("%+v: queried sessions that were already replicated", st)
	}

	// A joining node queries once for a session it has not received.
	c := f.join(t, learnSite, backends)
	check(c, "on a node that must query")
	check(c, "on a node that has queried")
	if st := c.SessionSyncStats(); st.RemoteLookups != sessions || st.RemoteLookupHits != sessions || st.SkippedRemoteLookups != 0 || st.Sessions != sessions {
		t.Errorf("%+v", st)
	}
	d := f.join(t, learnSite, backends)
	b.ScanSyncedSessions(func(zone string, list []sticky.Session) bool {
		d.MergeSessions(zone, list)
		d.MergeSessions("of another configuration", list)
		return true
	})
	check(d, "on a node that received all sessions")
	if st := d.SessionSyncStats(); st.RemoteLookups != 0 {
		t.Errorf("%+v", st)
	}
}

// TestTicketsOnEveryNode checks that TLS sessions resume on every node that shares the keys, unless configured
// otherwise.
func TestTicketsOnEveryNode(t *testing.T) {
	t.Parallel()
	one := [32]byte{1}
	two := [32]byte{2}
	const file = "ssl_session_ticket_key one.key;"
	for _, c := range []struct {
		name, body    string
		first, second [][32]byte
		want          bool
	}{
		{"same key", "", [][32]byte{one}, [][32]byte{one}, true},
		{"a retiring key opens", "", [][32]byte{one}, [][32]byte{two, one}, true},
		{"a next key opens", "", [][32]byte{two, one}, [][32]byte{one, two}, true},
		{"another key", "", [][32]byte{one}, [][32]byte{two}, false},
		{"no keys any more", "", [][32]byte{one}, nil, false},
		{"off", "ssl_session_tickets off;", [][32]byte{one}, [][32]byte{one}, false},
		{"keys of files", file, [][32]byte{one}, [][32]byte{two}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			start := func(keys [][32]byte) string {
				b := lbtest.New(t)
				fixture.WriteKeyPair(t, b, "a", fixture.ECKey(t))
				b.Write("one.key", strings.Repeat("1", 48))
				b.SetTicketKeys(keys)
				fixture.Load(t, b, fixture.TLSSite("ssl_certificate a.crt; ssl_certificate_key a.key; "+c.body))
				return b.Addr(fixture.TLSAddr)
			}
			if got := fixture.Resumes(t, start(c.first), start(c.second)); got != c.want {
				t.Errorf("resumed: %v", got)
			}
		})
	}
}

// TestSharedLimit checks that requests accepted by one node count on the others in zones with sync.
func TestSharedLimit(t *testing.T) {
	t.Parallel()
	f := &fakeCluster{reachable: map[*fakeNode]bool{}}
	conf := `events {} http { limit_req_zone $request_method zone=all:32k rate=1r/m sync; limit_req_zone $request_method zone=own:32k rate=1r/m;
		server { listen 127.0.0.1:8080; location / { limit_req zone=all; stub_status; } location /own { limit_req zone=own; stub_status; } } }`
	a := f.join(t, conf, nil)
	b := f.join(t, conf, nil)
	for path, want := range map[string]int{"/own": 200, "/": 503} {
		if r := a.Get(fixture.Addr, path); r.Status != 200 {
			t.Fatal(r)
		}
		if want == 503 { // counts arrive a moment later
			b.AddRateLimitCounts("of another configuration", []zone.KeyRequestCount{{N: 1}}, 0)
			lbtest.Await(t, func() bool { return b.countsReceived.Load() > 0 }, func() string { return "no counts were received" })
		}
		if r := b.Get(fixture.Addr, path); r.Status != want {
			t.Errorf("%s on the other node: %s", path, r)
		}
	}
}

// TestSharedLimitBatchesCounts checks that counts recorded during the batch delay are sent after it.
func TestSharedLimitBatchesCounts(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	f := &fakeCluster{reachable: map[*fakeNode]bool{}, batchDelay: 100 * time.Millisecond}
	conf := `events {} http { limit_req_zone $request_method zone=all:32k rate=1000r/s sync;
		server { listen 127.0.0.1:8080; location / { limit_req zone=all burst=100 nodelay; stub_status; } } }`
	a := f.join(t, conf, nil)
	b := f.join(t, conf, nil)
	began := time.Now()
	for batches := int64(1); batches <= 3; batches++ {
		if r := a.Get(fixture.Addr, "/"); r.Status != 200 {
			t.Fatal(r)
		}
		lbtest.Await(t, func() bool { return int64(b.countsReceived.Load()) >= batches }, func() string { return "no counts were received" })
	}
	if took := time.Since(began); took < 2*f.batchDelay {
		t.Errorf("the counts of three requests were sent within %s, want them batched", took)
	}
}
