package link

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/weir-lb/weir/lb/errorlog"
)

// ALPN protocol names.
const (
	protocolCall = "weir-call/1"
	protocolRaft = "weir-raft/1"
	protocolSync = "weir-sync/1"
)

// Options configures a Link.
type Options struct {
	Listener net.Listener // closed by Link.Close
	Identity *Identity
	Cluster  string    // cluster name
	Secrets  []*Secret // the first signs this node's certificate, all are accepted

	// Allow reports whether connections from an address are allowed. It must be safe for concurrent use. If nil, all
	// addresses are allowed.
	Allow func(netip.Addr) bool
	// Admit authorizes inbound and outbound connections with a node, and returns an error to reject it. The certificate
	// is already verified, but only Admit checks that the key belongs to that node. It may be called at any time and
	// concurrently. If nil, all nodes are admitted.
	Admit func(Node) error
	// AdmitCaller replaces Admit for inbound RPCs, whose handlers see the calling node. If nil, Admit is used.
	AdmitCaller func(Node) error

	// Handlers serve RPCs from other nodes, by method. They must be idempotent, because a call is retried if its
	// response is lost.
	Handlers map[string]Handler

	// Log receives one warning line, without a level prefix, for each kind of rejection.
	Log func(text string)
}

// Handler serves one RPC. The context ends at the caller's deadline.
type Handler func(ctx context.Context, from Node, body []byte) ([]byte, error)

// Link manages one node's connections to the other nodes. It is safe for concurrent use.
type Link struct {
	o        Options
	refusals errorlog.RejectionThrottle
	repeats  errorlog.Throttle
	raft     *StreamLayer
	sync     *StreamLayer
	pool     pool

	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
	served sync.WaitGroup

	blockedConns atomic.Uint64
	in, out      trafficCounter

	mu          sync.Mutex
	cas         []*certAuthority
	certificate tls.Certificate
	handshakes  []net.Conn         // in progress, oldest first
	conns       map[*Conn]struct{} // established, inbound and outbound
	closed      bool
}

// Open returns a link that accepts connections.
func Open(o Options) (*Link, error) {
	if o.Listener == nil || o.Identity == nil || o.Cluster == "" || len(o.Secrets) == 0 || o.Log == nil {
		return nil, errors.New("link: no Listener, Identity, Cluster, Secrets or Log")
	}
	if o.Admit == nil {
		o.Admit = func(Node) error { return nil }
	}
	if o.AdmitCaller == nil {
		o.AdmitCaller = o.Admit
	}
	l := &Link{o: o, conns: map[*Conn]struct{}{}}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.raft, l.sync = newStreamLayer(l, protocolRaft), newStreamLayer(l, protocolSync)
	l.pool.idle = map[string][]*Conn{}
	if err := l.SetSecrets(o.Secrets); err != nil {
		l.cancel()
		return nil, err
	}
	l.served.Go(l.acceptLoop)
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
	certificate, err := list[0].issue(l.o.Cluster, l.o.Identity)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cas, l.certificate = list, certificate
	return nil
}

// Self returns this node as other nodes see it.
func (l *Link) Self() Node { return Node{ID: l.o.Identity.ID, Key: l.o.Identity.PublicKey()} }

// BlockedConns returns the number of connections rejected because of their source address.
func (l *Link) BlockedConns() uint64 { return l.blockedConns.Load() }

// Raft returns the stream layer for Raft.
func (l *Link) Raft() *StreamLayer { return l.raft }

// Sync returns the stream layer for gossip.
func (l *Link) Sync() *StreamLayer { return l.sync }

// Close closes the listener and all connections, and waits for the handlers.
func (l *Link) Close() error {
	l.cancel()
	err := l.o.Listener.Close()
	l.mu.Lock()
	l.closed = true
	handshakes, conns := l.handshakes, l.conns
	l.handshakes, l.conns = nil, map[*Conn]struct{}{}
	l.mu.Unlock()
	for _, c := range handshakes {
		_ = c.Close()
	}
	for c := range conns {
		_ = c.Conn.Close()
	}
	l.served.Wait()
	return err
}

// Recheck closes the connections of nodes that are no longer admitted.
func (l *Link) Recheck() {
	l.mu.Lock()
	var list []*Conn
	for c := range l.conns {
		list = append(list, c)
	}
	l.mu.Unlock()
	for _, c := range list {
		if err := c.admit(c.node); err != nil {
			l.logRejection(c, err)
			_ = c.Close()
		}
	}
}

// tlsConfig returns the configuration for one handshake, with the current secrets. A successful handshake stores the
// remote node in node.
func (l *Link) tlsConfig(node *Node, protocols ...string) *tls.Config {
	l.mu.Lock()
	defer l.mu.Unlock()
	cas, cluster := l.cas, l.o.Cluster
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{l.certificate},
		NextProtos:             protocols,
		SessionTicketsDisabled: true, // every connection authenticates again
		ClientAuth:             tls.RequireAnyClientCert,
		// Host names are irrelevant here: verifyNode checks the certificate's signer, cluster and node ID.
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) (err error) {
			*node, err = verifyNode(s.PeerCertificates, cas, cluster)
			return err
		},
	}
}

// trackConn registers an established connection so that Close closes it.
func (l *Link) trackConn(c *Conn) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return net.ErrClosed
	}
	l.conns[c] = struct{}{}
	return nil
}

func (l *Link) untrackConn(c *Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, c)
}
