// Package sharedload tests "zone … sync" on fake time, with real upstreams and the real protocol but without HTTP and gossip.
package sharedload

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/loadsync"
	"github.com/weir-lb/weir/lb/sticky"
	"github.com/weir-lb/weir/lb/upstream"
)

const lanDelay = 150 * time.Microsecond

// setup describes a cluster.
type setup struct {
	nodes, servers int
	delay          time.Duration // from one node to another; lanDelay if 0
	method         config.BalancingMethod
	maxConns       int
	backups        int // of the servers; they have no max_conns
	queue          bool
	withoutSync    bool
	drainsFirst    bool // the first server is draining
	hold           config.StickyHold
}

type cluster struct {
	setup
	t        *testing.T
	start    time.Time
	backends []*backend

	mu      sync.Mutex
	members []*node
}

type node struct {
	cluster  *cluster
	name     string
	table    upstream.Table
	upstream *upstream.Upstream
	service  *loadsync.Service
	ctx      context.Context
	cancel   context.CancelFunc
	side     atomic.Int32 // nodes reach each other if it is equal
	seenSide atomic.Int32 // the same, as the failure detector knows it
}

// simulate runs f with a cluster whose nodes have connected.
func simulate(t *testing.T, s setup, f func(*cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{setup: s, t: t, start: time.Now()}
		if c.delay == 0 {
			c.delay = lanDelay
		}
		for range s.servers {
			c.backends = append(c.backends, &backend{})
		}
		t.Cleanup(func() { time.Sleep(time.Minute) }) // simulated; the connections close
		for range s.nodes {
			c.addNode()
		}
		time.Sleep(time.Second) // simulated
		f(c)
	})
}

func (c *cluster) now() int64 { return int64(time.Since(c.start)) }

func (c *cluster) addNode() *node {
	n := &node{cluster: c, name: fmt.Sprint("n", len(c.members))}
	n.table.Now = c.now
	n.ctx, n.cancel = context.WithCancel(c.t.Context())
	n.service = loadsync.NewService(n.name, n, nil)
	n.reload(c.setup)
	c.mu.Lock()
	c.members = append(c.members, n)
	c.mu.Unlock()
	go n.service.Run(n.ctx)
	return n
}

func (c *cluster) all() []*node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.members)
}

func (n *node) reload(s setup) {
	cfg := upstream.Config{Key: "app", Method: s.method, SharesLoad: !s.withoutSync, Sticky: sticky.Config{Kind: sticky.Route}}
	if s.queue {
		cfg.Queue = upstream.QueueConfig{MaxLength: 1000, Timeout: time.Minute}
	}
	for i := range s.servers {
		addr := netip.AddrPortFrom(netip.IPv6Loopback(), uint16(1+i))
		server := upstream.Server{Name: addr.String(), Addrs: []upstream.Addr{{AddrPort: addr}}, ServerParams: config.DefaultServerParams()}
		server.Route = fmt.Sprint(i)
		server.Drain = s.drainsFirst && i == 0
		server.Backup = i >= s.servers-s.backups
		if !server.Backup {
			server.MaxConns = s.maxConns
		}
		cfg.Servers = append(cfg.Servers, server)
	}
	change, err := n.table.Prepare(cfg)
	if err == nil {
		err = n.table.Commit([]*upstream.PreparedChange{change})
	}
	if err != nil {
		n.cluster.t.Fatal(err)
	}
	if n.upstream == nil {
		n.upstream = change.Upstream()
	}
	n.service.Refresh()
}

// View implements loadsync.Cluster.
func (n *node) View(context.Context) *loadsync.View {
	v := &loadsync.View{}
	if zone := n.upstream.SharedLoad(); zone != nil {
		v.Zones = map[string]loadsync.Zone{"app": zone}
	}
	for _, other := range n.cluster.all() {
		switch {
		case other == n:
			v.Candidates = append(v.Candidates, loadsync.Candidate{ID: n.name})
		case other.seenSide.Load() != n.seenSide.Load() || other.ctx.Err() != nil:
			v.Gone = append(v.Gone, other.name)
		default:
			v.Candidates = append(v.Candidates, loadsync.Candidate{ID: other.name, Addr: other.name})
		}
	}
	return v
}

// Dial implements loadsync.Cluster.
func (n *node) Dial(ctx context.Context, addr string) (net.Conn, error) {
	nodes := n.cluster.all()
	other := nodes[slices.IndexFunc(nodes, func(other *node) bool { return other.name == addr })]
	if !n.reaches(other) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	client, near := net.Pipe()
	far, server := net.Pipe()
	go n.forward(other, near, far)
	go n.forward(other, far, near)
	go other.service.Serve(other.ctx, server)
	return client, nil
}

func (n *node) reaches(other *node) bool { return n.side.Load() == other.side.Load() }

// forward copies one direction of a connection, with the cluster's delay. During a partition it holds the data back.
func (n *node) forward(other *node, from, to net.Conn) {
	type segment struct {
		data      []byte
		arrivesAt time.Time
	}
	segments := make(chan segment, 4096)
	go func() {
		defer close(segments)
		buffer := make([]byte, 4096)
		for err := error(nil); err == nil; {
			var size int
			size, err = from.Read(buffer)
			segments <- segment{data: bytes.Clone(buffer[:size]), arrivesAt: time.Now().Add(n.cluster.delay)}
		}
	}()
	defer to.Close()
	for s := range segments {
		time.Sleep(time.Until(s.arrivesAt)) // simulated
		for !n.reaches(other) && n.ctx.Err() == nil {
			time.Sleep(100 * time.Millisecond) // simulated
		}
		_, _ = to.Write(s.data) // the other direction reports a closed connection
	}
}

// messages returns how many messages each node has sent.
func (c *cluster) messages() (list []uint64) {
	for _, n := range c.all() {
		list = append(list, n.service.MessagesSent())
	}
	return list
}
