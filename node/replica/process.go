package replica

import (
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/line"
)

const (
	// heartbeat is the interval of updates when nothing is written. They carry health status and sessions.
	heartbeat = 200 * time.Millisecond
	// primaryTimeout is how long a replica waits for a heartbeat or for the response to a session lookup.
	primaryTimeout = 3 * time.Second
	// ackTimeout is how long a write waits for a replica. One that misses it is not waited for until it has caught up.
	ackTimeout = time.Second
	// handoverTimeout is how long reads and new sessions wait for the next primary after losing one.
	handoverTimeout = 5 * time.Second
	// writeTimeout is how long an API write waits for a primary, and then again for its response.
	writeTimeout = 30 * time.Second
)

// role is the relation of this process to the primary.
type role int

const (
	primary  role = iota
	detached      // a replica that expects a primary
	attached      // a replica that is up to date
	orphaned      // a replica whose primary has exited, or is a version without replication
)

// Options connect a Process to its node.
type Options struct {
	Admin lb.Admin // serves the API in this process
	Log   *errorlog.Logger
	// State returns the current cluster state of a primary. Apply activates one on a replica.
	State func() *consensus.State
	Apply func(*consensus.State)
}

// Process is the replication state of this process, which starts as the primary. The methods that change its role must be called
// from one goroutine. It does nothing in the background until the first upgrade.
type Process struct {
	Options
	Balancer *lb.Balancer // set before the first use

	queue    *line.Queue
	server   *http.Server
	sessions *http.Transport // with keepalive
	requests *http.Transport // without keepalive: a write on a closing connection could not be retried
	stop     func()          // stops Serve or Follow and waits for it
	writes   sync.WaitGroup  // API writes in progress as the primary

	mu        sync.Mutex
	role      role
	since     time.Time     // when the role last changed
	changed   chan struct{} // closed when the role changes or a replica acknowledges
	standby   bool          // this replica may become the primary again
	sequence  uint64        // incremented by each call to Sync
	followers map[int]*follower
}

// New returns the state of a process that is the primary.
func New(o Options) *Process {
	p := &Process{Options: o, stop: func() {}, changed: make(chan struct{}), followers: map[int]*follower{}}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return p.queue.Dial(ctx) }
	const maxConns = 64
	p.sessions = &http.Transport{DialContext: dial, MaxConnsPerHost: maxConns, MaxIdleConnsPerHost: maxConns, IdleConnTimeout: time.Minute, DisableCompression: true}
	p.requests = &http.Transport{DialContext: dial, DisableKeepAlives: true, DisableCompression: true, ResponseHeaderTimeout: writeTimeout}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /ping", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /follow", p.serveFollower)
	mux.HandleFunc("POST /sessions/find", handle(p, p.findSession))
	mux.HandleFunc("POST /sessions/put", handle(p, p.putSessions))
	mux.HandleFunc("POST /limit", handle(p, p.countRequest))
	mux.HandleFunc("POST /purge", handle(p, p.applyPurge))
	mux.HandleFunc("POST /admin", p.serveForwarded)
	p.server = &http.Server{Handler: mux, ErrorLog: log.New(io.Discard, "", 0)} // broken connections are reported by the replica
	return p
}

// Queue returns the queue to pass to a new process, and creates it in the first upgrade.
func (p *Process) Queue() (*line.Queue, error) {
	if p.queue == nil {
		q, err := line.NewQueue()
		if err != nil {
			return nil, err
		}
		p.SetQueue(q)
	}
	return p.queue, nil
}

// SetQueue sets the queue that the old process has passed.
func (p *Process) SetQueue(q *line.Queue) {
	p.queue = q
	p.Balancer.SharePurges(p.sharePurge)
}

// setRole changes the role and wakes waiters. p.mu must be held.
func (p *Process) setRole(r role) {
	if p.role != r {
		p.role, p.since = r, time.Now()
		p.notify()
	}
}

// notify wakes all callers of wait. p.mu must be held.
func (p *Process) notify() {
	close(p.changed)
	p.changed = make(chan struct{})
}

// wait releases p.mu until p.changed is closed. It reports false if the deadline passes or ctx ends first.
func (p *Process) wait(ctx context.Context, deadline time.Time) bool {
	changed := p.changed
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

// currentRole returns the role. With wait, a replica that has just lost its primary first waits for the next one.
func (p *Process) currentRole(ctx context.Context, wait bool) role {
	p.mu.Lock()
	defer p.mu.Unlock()
	for wait && p.role == detached && p.wait(ctx, p.since.Add(handoverTimeout)) {
	}
	return p.role
}

// Demote makes this process a replica, and returns when its last API write is done. standby says that it may be promoted again.
// replicated is false if the next primary is a version without replication.
func (p *Process) Demote(standby, replicated bool) {
	p.mu.Lock()
	p.standby = standby
	if replicated && p.queue != nil {
		p.setRole(detached)
	} else {
		p.setRole(orphaned)
	}
	p.mu.Unlock()
	p.writes.Wait()
	p.Balancer.Demote(p)
	p.Sync()
	p.Stop()
	if !standby {
		p.Retire()
	}
}

// Retire records that this replica will not become the primary again.
func (p *Process) Retire() {
	p.mu.Lock()
	p.standby = false
	p.mu.Unlock()
	if p.queue != nil {
		p.queue.CloseAccept()
	}
}

// Stop ends Serve or Follow. Options.Apply is not called after it returns.
func (p *Process) Stop() {
	p.stop()
	p.stop = func() {}
}

// Promote makes a standby replica the primary again.
func (p *Process) Promote() error {
	p.Stop()
	err := p.Balancer.Promote()
	p.mu.Lock()
	p.setRole(primary)
	p.mu.Unlock()
	p.Serve(0)
	return err
}

// Ping returns an error unless a primary responds before ctx ends.
func (p *Process) Ping(ctx context.Context) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://primary/ping", nil)
	if err != nil {
		return err
	}
	response, err := p.requests.RoundTrip(r)
	if err != nil {
		return err
	}
	return response.Body.Close()
}

// Close waits briefly for replicas' requests in progress and releases everything.
func (p *Process) Close() error {
	p.Stop()
	if p.queue == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), ackTimeout)
	defer cancel()
	_ = p.server.Shutdown(ctx) // event streams never end; Close cuts them
	p.sessions.CloseIdleConnections()
	return errors.Join(p.server.Close(), p.queue.Close())
}
