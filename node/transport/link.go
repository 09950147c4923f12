package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
)

// ALPN protocol names.
const (
	protocolRPC    = "weir-call/1"
	protocolRaft   = "weir-raft/1"
	protocolGossip = "weir-sync/1"
	protocolLoad   = "weir-load/1"
	protocolJoin   = "weir-join/1"
)

// Options configures a Link.
type Options struct {
	Listener net.Listener // closed by Link.Close
	Identity *Identity
	Cluster  string    // cluster name
	Secrets  []*Secret // cluster secrets: the first signs this node's certificate; certificates signed by any are accepted

	// AllowAddr reports whether connections from an address are allowed. It must be safe for concurrent use. If nil, all
	// addresses are allowed.
	AllowAddr func(netip.Addr) bool
	// AdmitNode authorizes inbound and outbound connections with a node, and returns an error to reject it. The
	// certificate is already verified, but only AdmitNode checks that the key belongs to that node. It may be called at
	// any time and concurrently. If nil, all nodes are admitted.
	AdmitNode func(RemoteNode) error
	// AdmitRPCCaller replaces AdmitNode for inbound RPCs, whose handlers see the calling node. If nil, AdmitNode is
	// used.
	AdmitRPCCaller func(RemoteNode) error

	// RPCHandlers serve RPCs from other nodes, by method. They must be idempotent, because a call is retried if its
	// response is lost.
	RPCHandlers map[string]Handler
	// JoinHandler serves the holders of single-use join tokens. It is optional.
	JoinHandler JoinHandler

	// Log receives one warning line, without a level prefix, for each kind of rejection.
	Log func(text string)
	// Tasks supervises the goroutines and the RPC handlers. It is optional.
	Tasks *task.Supervisor
	Host  host.Host
}

// Handler serves one RPC. The context ends at the caller's deadline.
type Handler func(ctx context.Context, from RemoteNode, body []byte) ([]byte, error)

// Link manages one node's connections to the other nodes. It is safe for concurrent use.
type Link struct {
	opts                Options
	rejectionThrottle   errorlog.RejectionLogThrottle
	acceptErrorThrottle errorlog.Throttle
	raftLayer           *StreamLayer
	gossipLayer         *StreamLayer
	loadLayer           *StreamLayer
	idleRPCConns        *connPool

	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
	wg     sync.WaitGroup

	blockedConnCount      atomic.Uint64
	inTraffic, outTraffic trafficCounter

	mu               sync.Mutex
	trustedCAs       []*certAuthority
	certificate      tls.Certificate
	handshakingConns []net.Conn         // connections whose handshake is in progress, oldest first
	conns            map[*Conn]struct{} // established connections, inbound and outbound
	closed           bool
}

// Open returns a link that accepts connections.
func Open(o Options) (*Link, error) {
	if o.Listener == nil || o.Identity == nil || o.Cluster == "" || len(o.Secrets) == 0 || o.Log == nil {
		return nil, errors.New("link: Options.Listener, Identity, Cluster, Secrets and Log are required")
	}
	if o.AdmitNode == nil {
		o.AdmitNode = func(RemoteNode) error { return nil }
	}
	if o.AdmitRPCCaller == nil {
		o.AdmitRPCCaller = o.AdmitNode
	}
	l := &Link{opts: o, conns: map[*Conn]struct{}{}}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.raftLayer = newStreamLayer(l, protocolRaft)
	l.gossipLayer = newStreamLayer(l, protocolGossip)
	l.loadLayer = newStreamLayer(l, protocolLoad)
	l.idleRPCConns = newConnPool()
	if err := l.SetSecrets(o.Secrets); err != nil {
		l.cancel()
		return nil, err
	}
	l.wg.Go(func() { o.Tasks.Loop(l.ctx.Done(), "cluster listener", l.acceptLoop) })
	return l, nil
}

// SetSecrets replaces the cluster secrets. The first signs this node's certificate, and all are accepted. Existing
// connections stay open.
func (l *Link) SetSecrets(secrets []*Secret) error {
	var list []*certAuthority
	for _, s := range secrets {
		a, err := newCA(s)
		if err != nil {
			return err
		}
		list = append(list, a)
	}
	certificate, err := list[0].issue(l.opts.Cluster, l.opts.Identity)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.trustedCAs = list
	l.certificate = certificate
	return nil
}

// BlockedConnCount returns the number of connections rejected because of their source address.
func (l *Link) BlockedConnCount() uint64 { return l.blockedConnCount.Load() }

// ConnectedNodes returns the IDs of the nodes that have a connection with this one, and the number of inbound handshakes in progress.
func (l *Link) ConnectedNodes() (ids []NodeID, handshakes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	distinct := map[NodeID]bool{}
	for c := range l.conns {
		distinct[c.remoteNode.ID] = true
	}
	return slices.Collect(maps.Keys(distinct)), len(l.handshakingConns)
}

// RaftLayer returns the stream layer for Raft.
func (l *Link) RaftLayer() *StreamLayer { return l.raftLayer }

// GossipLayer returns the stream layer for gossip.
func (l *Link) GossipLayer() *StreamLayer { return l.gossipLayer }

// LoadLayer returns the stream layer for load sharing. It dials even after Close, which leaves its outbound connections open, because the
// old process of an upgrade still has requests.
func (l *Link) LoadLayer() *StreamLayer { return l.loadLayer }

// dialLifetime returns the context that ends the dials for a protocol.
func (l *Link) dialLifetime(protocol string) context.Context {
	if protocol == protocolLoad {
		return context.Background()
	}
	return l.ctx
}

// Close closes the listener and all connections, and waits for the handlers.
func (l *Link) Close() error {
	l.cancel()
	err := l.opts.Listener.Close()
	l.mu.Lock()
	l.closed = true
	handshakes := l.handshakingConns
	conns := l.conns
	l.handshakingConns = nil
	l.conns = map[*Conn]struct{}{}
	l.mu.Unlock()
	for _, c := range handshakes {
		_ = c.Close()
	}
	for c := range conns {
		_ = c.Conn.Close()
	}
	l.wg.Wait()
	return err
}

// DisconnectUnadmittedNodes closes the connections of nodes that are no longer admitted.
func (l *Link) DisconnectUnadmittedNodes() {
	l.mu.Lock()
	list := slices.Collect(maps.Keys(l.conns))
	l.mu.Unlock()
	for _, c := range list {
		if err := c.checkAdmission(c.remoteNode); err != nil {
			l.logRejection(c, err)
			_ = c.Close()
		}
	}
}

// tlsConfig returns the configuration for one handshake, with the current secrets. A successful handshake stores the
// remote node in node.
func (l *Link) tlsConfig(node *RemoteNode, protocols ...string) *tls.Config {
	l.mu.Lock()
	defer l.mu.Unlock()
	cas := l.trustedCAs
	cluster := l.opts.Cluster
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{l.certificate},
		NextProtos:             protocols,
		SessionTicketsDisabled: true, // no TLS session resumption, so that every connection verifies certificates
		ClientAuth:             tls.RequireAnyClientCert,
		// Host names are irrelevant here: verifyNode checks the certificate's signer, cluster and node ID.
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) (err error) {
			*node, err = verifyNode(s.PeerCertificates, cas, cluster)
			return err
		},
	}
}

// trackConn registers an established connection so that Close and DisconnectUnadmittedNodes can close it.
func (l *Link) trackConn(c *Conn) error {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return net.ErrClosed
	}
	l.conns[c] = struct{}{}
	l.mu.Unlock()
	// Check again, because DisconnectUnadmittedNodes misses a node that is removed during its handshake.
	if err := c.checkAdmission(c.remoteNode); err != nil {
		l.untrackConn(c)
		return fmt.Errorf("node %s is not admitted: %w", c.remoteNode.ID, err)
	}
	return nil
}

func (l *Link) untrackConn(c *Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, c)
}
