package replica

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb"
)

const (
	// heartbeatInterval is how often the primary process sends an update to its replicas when there are no writes.
	// These updates carry health status and sticky sessions.
	heartbeatInterval = 200 * time.Millisecond
	// primaryResponseTimeout is how long a replica (an old process still serving after an upgrade) waits for the primary
	// process's heartbeat or its response to a sticky session lookup.
	primaryResponseTimeout = 3 * time.Second
	// replicaAckTimeout is how long a write waits for a replica (an old process still serving after an upgrade) to acknowledge
	// it. After a timeout, later writes do not wait for that replica until it has caught up.
	replicaAckTimeout = time.Second
	// nextPrimaryWaitTimeout is how long a replica that has lost its primary process makes reads and new sticky sessions wait
	// for the next one. A new process may wait 5 s for the other nodes before it takes over, and must also load its configuration.
	nextPrimaryWaitTimeout = 10 * time.Second
	// apiWriteTimeout is how long an API write during an upgrade waits for a primary process, which holds the cluster
	// state, and then again for that process's response.
	apiWriteTimeout = 30 * time.Second
)

// processRole says whether this process is the primary, which holds the cluster state, or a replica that an upgrade has
// replaced.
type processRole int

const (
	rolePrimary                processRole = iota
	roleReplicaAwaitingPrimary             // a replica that is waiting for a primary
	roleConnectedReplica                   // a replica that is up to date
	roleOrphanedReplica                    // a replica whose primary process has exited
)

// Options connect a Replicator to its node.
type Options struct {
	Admin lb.AdminHandlerFactory // serves the API in this process
	// MaxAPIBodyBytes returns the largest body that the API at base accepts in a request like r.
	MaxAPIBodyBytes func(r *http.Request, base string) int64
	Log             *errorlog.Logger
	Tasks           *task.Supervisor
	// State returns the primary's current cluster state. ApplyState activates a state on a replica.
	State      func() *state.State
	ApplyState func(*state.State)
}

// Replicator replicates state between a node's processes after an upgrade: from the primary, which holds the cluster
// state, to the replicas, the old processes that still serve clients. A process starts as the primary. The methods that
// change its role must be called from one goroutine. It does nothing in the background until the first upgrade.
type Replicator struct {
	Options
	Balancer *lb.Balancer // set before the first use

	mux                  *http.ServeMux
	connQueue            *ConnQueue
	replicationServer    *http.Server
	keepaliveTransport   *http.Transport // for idempotent calls to the primary
	noKeepaliveTransport *http.Transport // for API writes; no keepalive, because a write sent on a closing connection could not be retried
	stopReplication      func()          // stops ServeReplicas or StartFollowingPrimary and waits for it
	activeAPIWrites      sync.WaitGroup  // API writes that this process is serving as the primary
	unackedStats         statsRequest    // request statistics last sent to the primary process; its Update field is cleared once they are acknowledged

	mu                      sync.Mutex
	role                    processRole
	roleChangedAt           time.Time
	roleOrAckChanged        chan struct{} // closed when the role changes or a replica acknowledges
	mayBePromotedOnRollback bool          // a rollback of the upgrade may make this replica the primary again
	syncSequence            uint64        // incremented by each WaitForReplicas, which waits until the replicas acknowledge the new value
	replicas                map[int]*replicaConn
	lastStatsSeqBySender    map[string]uint64 // sequence number of the last statistics report, by sending process
	oldProcessPID           int               // see SetOldProcess
	usageKnownSince         time.Time         // before this, a process may have used the upstream servers without reporting it
}

// New returns a Replicator in the primary role.
func New(o Options) *Replicator {
	p := &Replicator{
		Options:              o,
		stopReplication:      func() {},
		roleOrAckChanged:     make(chan struct{}),
		replicas:             map[int]*replicaConn{},
		lastStatsSeqBySender: map[string]uint64{},
	}
	p.unackedStats.Sender = rand.Text()
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return p.connQueue.Dial(ctx) }
	const maxConns = 64
	p.keepaliveTransport = host.NewHTTPTransport(dial)
	p.keepaliveTransport.MaxConnsPerHost = maxConns
	p.keepaliveTransport.MaxIdleConnsPerHost = maxConns
	p.keepaliveTransport.DisableCompression = true
	p.noKeepaliveTransport = host.NewHTTPTransport(dial)
	p.noKeepaliveTransport.DisableKeepAlives = true
	p.noKeepaliveTransport.DisableCompression = true
	p.noKeepaliveTransport.ResponseHeaderTimeout = apiWriteTimeout
	mux := http.NewServeMux()
	mux.HandleFunc("GET /ping", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /follow", p.serveUpdateStream)
	mux.HandleFunc("POST /sessions/find", jsonHandler(p, p.findSession))
	mux.HandleFunc("POST /sessions/put", jsonHandler(p, p.putSessions))
	mux.HandleFunc("POST /limit", jsonHandler(p, p.handleRateLimitRequest))
	mux.HandleFunc("POST /stats", p.serveStats)
	mux.HandleFunc("POST "+adminPath, p.serveForwarded)
	mux.HandleFunc("POST "+adminPathWithRoles, p.serveForwarded)
	p.mux = mux
	// Discard the HTTP server's error log: the replica process reports broken connections itself.
	p.replicationServer = &http.Server{Handler: mux, ErrorLog: log.New(io.Discard, "", 0)}
	return p
}

// DupConnQueueFiles returns duplicate descriptors of the ConnQueue, through which replicas reach the primary, to pass to a new
// process. The first upgrade creates the queue.
func (p *Replicator) DupConnQueueFiles() ([]*os.File, error) {
	if p.connQueue == nil {
		q, err := newQueue()
		if err != nil {
			return nil, err
		}
		p.SetConnQueue(q)
	}
	dial, err := p.connQueue.dialEnd.File()
	if err != nil {
		return nil, err
	}
	accept, err := p.connQueue.acceptEnd.File()
	if err != nil {
		return nil, errors.Join(err, dial.Close())
	}
	return []*os.File{dial, accept}, nil
}

// SetConnQueue sets the ConnQueue, received from the old process, through which replicas reach the primary.
func (p *Replicator) SetConnQueue(q *ConnQueue) {
	p.connQueue = q
	p.Balancer.SetPurgeForwarder(p.propagateCachePurge)
}

// setRole changes the role and wakes waiters. p.mu must be held.
func (p *Replicator) setRole(r processRole) {
	if p.role != r {
		p.role = r
		p.roleChangedAt = time.Now()
		p.usageKnownSince = p.roleChangedAt
		p.wakeWaiters()
	}
}

// wakeWaiters wakes all callers of waitForChange. p.mu must be held.
func (p *Replicator) wakeWaiters() {
	close(p.roleOrAckChanged)
	p.roleOrAckChanged = make(chan struct{})
}

// waitForChange unlocks p.mu until the role changes or a replica acknowledges. It returns false if the deadline passes
// or ctx ends first.
func (p *Replicator) waitForChange(ctx context.Context, deadline time.Time) bool {
	changed := p.roleOrAckChanged
	p.mu.Unlock()
	defer p.mu.Lock()
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	select {
	case <-changed:
		return true
	case <-ctx.Done():
		return false
	}
}

// currentRole returns whether this process is the primary or a replica. If wait is set, a replica that has just lost
// its primary process first waits up to nextPrimaryWaitTimeout for the next one.
func (p *Replicator) currentRole(ctx context.Context, wait bool) processRole {
	p.mu.Lock()
	defer p.mu.Unlock()
	for wait && p.role == roleReplicaAwaitingPrimary && p.waitForChange(ctx, p.roleChangedAt.Add(nextPrimaryWaitTimeout)) {
	}
	return p.role
}

// DemoteToReplica makes this process a replica during an upgrade, and returns when its last API write is done. standby means
// that a rollback may make it the primary again.
func (p *Replicator) DemoteToReplica(standby bool) {
	p.mu.Lock()
	p.mayBePromotedOnRollback = standby
	if p.connQueue != nil {
		p.setRole(roleReplicaAwaitingPrimary)
	} else {
		p.setRole(roleOrphanedReplica)
	}
	p.mu.Unlock()
	p.activeAPIWrites.Wait()
	p.Balancer.BecomeReplica(p)
	p.WaitForReplicas()
	p.Stop()
	if !standby {
		p.EndRollbackStandby()
	}
}

// EndRollbackStandby records that the upgrade can no longer be rolled back, so this old process will not become the
// primary again.
func (p *Replicator) EndRollbackStandby() {
	p.mu.Lock()
	p.mayBePromotedOnRollback = false
	p.mu.Unlock()
	if p.connQueue != nil {
		p.connQueue.CloseAccept()
	}
}

// Stop ends ServeReplicas or StartFollowingPrimary. Options.ApplyState is not called after it returns.
func (p *Replicator) Stop() {
	p.stopReplication()
	p.stopReplication = func() {}
}

// PromoteToPrimary makes this old process the primary, which holds the cluster state, again when an upgrade is rolled
// back.
func (p *Replicator) PromoteToPrimary() error {
	p.Stop()
	p.unackedStats.Update = lb.StatsUpdate{} // drop the request statistics still to be sent to the failed new process: this process's own counters include them
	err := p.Balancer.BecomePrimary()
	p.mu.Lock()
	p.setRole(rolePrimary)
	p.mu.Unlock()
	p.ServeReplicas(0)
	return err
}

// Ping returns an error unless the primary process, which holds the cluster state, responds before ctx ends.
func (p *Replicator) Ping(ctx context.Context) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://primary/ping", nil)
	if err != nil {
		return err
	}
	response, err := p.noKeepaliveTransport.RoundTrip(r)
	if err != nil {
		return err
	}
	return response.Body.Close()
}

// Close stops replication, waits briefly for replicas' requests in progress, and closes all connections.
func (p *Replicator) Close() error {
	p.Stop()
	if p.connQueue == nil {
		return nil
	}
	p.sendFinalStats()
	ctx, cancel := context.WithTimeout(context.Background(), replicaAckTimeout)
	defer cancel()
	_ = p.replicationServer.Shutdown(ctx) // ignore a timeout caused by open event streams; the server is closed next, which ends them
	p.keepaliveTransport.CloseIdleConnections()
	return errors.Join(p.replicationServer.Close(), p.connQueue.Close())
}
