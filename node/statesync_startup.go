package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/link"
)

// Startup sync: before it opens its client ports, a clustered node fetches the learned sessions and sticky cookie keys
// from the other nodes. If a leader is reachable it also waits for the replicated state; see awaitState. A node that
// reaches no other node serves with what it has and keeps retrying. A node that the others reject does not serve,
// because it would bind clients to different servers than the rest of the cluster.

const (
	// syncIdleTimeout is how long the ports stay closed while no node responds. syncTimeout bounds the wait while a
	// sync is making progress.
	syncIdleTimeout = 2 * time.Second
	syncTimeout     = 10 * time.Second
	// syncRetryInterval is the delay between requests to a node that is not ready. rejectedRetryInterval is the delay
	// between rounds while this node is rejected or not synced.
	syncRetryInterval     = 50 * time.Millisecond
	rejectedRetryInterval = time.Second
	// stateTimeout bounds the wait for the replicated state at startup. stateTimeoutUpgrade bounds it during an
	// upgrade, when the old process is waiting.
	stateTimeout        = 30 * time.Second
	stateTimeoutUpgrade = 3 * time.Second
)

// RPC methods of the startup sync.
const (
	rpcStartupSync  = "arrive"   // requests sessions and sticky keys
	rpcPushSessions = "sessions" // delivers a batch of sessions
)

// syncRequest is the body of rpcStartupSync.
type syncRequest struct {
	Boot uint64 `json:"boot"` // the caller's boot number
}

// syncResponse is sent after all sessions have been pushed. It has no sticky key ring if the responder is not synced
// itself.
type syncResponse struct {
	// Later asks the caller to retry: it is about to be admitted.
	Later bool `json:"later,omitempty"`
	// Leader reports that the responding node knows a leader.
	Leader bool `json:"leader,omitempty"`
	keyResponse
}

// startupSync syncs with the other nodes in the background and then opens the client ports. The returned channel is
// closed when the ports are open, or once it has been logged that they stay closed for now.
func (c *cluster) startupSync() <-chan struct{} {
	settled := make(chan struct{})
	if c == nil || c.resources.conf == nil {
		close(settled)
		return settled
	}
	c.background.Go(func() {
		if c.portsOpen.Load() { // already synced during an upgrade
			close(settled)
			c.syncHistory()
			return
		}
		settle := sync.OnceFunc(func() { close(settled) })
		defer settle()
		for c.lifetime().Err() == nil {
			summary, why := c.syncRound(syncTimeout)
			if why == "" {
				missed := c.syncMissed(summary)
				if missed {
					c.warnNotSynced(summary)
				}
				c.awaitState(summary, stateTimeout)
				c.openClientPorts()
				settle()
				c.background.Go(c.syncHistory)
				if missed {
					c.retrySync()
				}
				return
			}
			if before := c.closedReason.Swap(&why); before == nil || *before != why {
				c.log.Logf(errorlog.Emerg, 0, "the ports for clients stay closed: %s", why)
			}
			c.syncer.balancer.SetReadiness(lb.Refused)
			settle()
			sleepCtx(c.lifetime(), rejectedRetryInterval)
		}
	})
	return settled
}

// syncBeforeTakeover runs the startup sync before this process takes over from an old one. It returns why the cluster
// rejects this node, or "".
func (c *cluster) syncBeforeTakeover() (refused string) {
	if c == nil || c.resources.conf == nil {
		return ""
	}
	summary, refused := c.syncRound(syncIdleTimeout) // the old process also sends its sessions
	if refused == "" {
		c.awaitState(summary, stateTimeoutUpgrade)
	}
	return refused
}

// awaitState waits until this node has applied every change that the cluster has acknowledged, so that it routes no
// request by old state. It returns at once unless there is a leader, or enough nodes have responded to elect one.
func (c *cluster) awaitState(summary syncSummary, timeout time.Duration) {
	raft := c.consensus.Load()
	s := raft.Status()
	electable := len(s.Voters) > 0 && 2*(1+summary.members) > len(s.Voters)
	if !summary.leader && s.Leader == "" && !electable {
		return
	}
	ctx, cancel := context.WithTimeout(c.lifetime(), timeout)
	defer cancel()
	if _, err := raft.Read(ctx); err != nil && c.lifetime().Err() == nil {
		if noQuorum, ok := errors.AsType[*consensus.NoQuorumError](err); ok {
			err = noQuorum.Why // the rest of its text is about a change
		}
		c.log.Logf(errorlog.Warn, 0, "cluster: cannot catch up with the leader (%v); serving the last known state until that succeeds", err)
	}
}

// syncMissed reports whether the sync failed although other nodes may have state to share.
func (c *cluster) syncMissed(summary syncSummary) bool {
	return !summary.synced && !summary.oldVersion && (summary.timedOut || c.numKnownNodes() > 1) && c.lifetime().Err() == nil
}

// warnNotSynced logs that the node accepts clients without the other nodes' sessions and keys.
func (c *cluster) warnNotSynced(summary syncSummary) {
	cause := "none of them runs, or they have just started themselves"
	if summary.timedOut {
		cause = "they have not answered in time, or have not let it in yet"
	}
	c.log.Logf(errorlog.Warn, 0, "cluster: no other node has told this one the learned sessions and the keys of cookies: %s. "+
		`It takes clients all the same, and may send some to other servers than before until it is told; "weir cluster status" shows which nodes it reaches`, cause)
}

// retrySync repeats the startup sync in the background until it succeeds. Gossip transfers sessions only once, possibly
// before the balancer can accept them.
func (c *cluster) retrySync() {
	for sleepCtx(c.lifetime(), rejectedRetryInterval) {
		if len(c.aliveNodes()) == 1 || c.numKnownNodes() == 0 || c.consensus.Load().Refusal() != nil {
			continue
		}
		summary, _ := c.syncRound(syncTimeout)
		if summary.synced {
			c.log.Logf(errorlog.Notice, 0, "cluster: this node has now been told the learned sessions and the keys of cookies")
		}
		if summary.synced || summary.oldVersion {
			return
		}
	}
}

// openClientPorts starts listening and announces that the node is ready.
func (c *cluster) openClientPorts() {
	if c.lifetime().Err() != nil {
		return
	}
	if err := c.syncer.balancer.Listen(); err != nil {
		c.log.Logf(errorlog.Emerg, 0, "%v", err)
	}
	if c.closedReason.Swap(nil) != nil {
		c.log.Logf(errorlog.Notice, 0, "the cluster has let this node in: the ports for clients are open")
	}
	c.portsOpen.Store(true)
	c.updateMeta(metaBroadcastTimeout, func(m *gossip.Meta) { m.Ready = !m.Draining })
}

// portsClosedReason returns why the client ports are closed, or "" if they are open.
func (c *cluster) portsClosedReason() string {
	if why := c.closedReason.Load(); why != nil {
		return *why
	}
	if c.resources.conf != nil && !c.portsOpen.Load() {
		return "the node has just started, and asks the others for sessions and keys"
	}
	return ""
}

// syncRound requests a sync from all other nodes concurrently, for at most limit. It returns the results and, if the
// cluster rejects this node, the reason and the fix.
func (c *cluster) syncRound(limit time.Duration) (summary syncSummary, refused string) {
	ctx, cancel := context.WithTimeout(c.lifetime(), limit)
	defer cancel()
	raft := c.consensus.Load()
	contacted := make(chan struct{})
	go func() {
		defer close(contacted)
		select {
		case <-raft.StartupChecked():
		case <-time.After(syncIdleTimeout):
		case <-ctx.Done():
		}
		if raft.Refusal() != nil {
			cancel() // no node will sync a rejected one
		}
	}()
	summary = c.collectSyncResults(ctx)
	<-contacted
	if err := raft.Refusal(); err != nil {
		return summary, err.Error()
	}
	// If two nodes have different secrets, either may be wrong, so a single node cannot stop an established member from
	// serving.
	if summary.members > 0 || summary.unauthenticated == 0 || summary.unauthenticated == 1 && c.state().Cluster().ID != "" {
		return summary, ""
	}
	return summary, summary.rejection + `. The "cluster" blocks of all nodes need the same "name", and copies of the same "secret" file; if that was rotated, it is "cluster.secret" in the data folder of a node that is let in. Correct it and start this node again`
}

// syncResult is the result of a sync with one node. A nil err means a complete sync.
type syncResult struct {
	addr   string
	leader bool // the node knows a leader
	err    error
}

// syncSummary aggregates the syncResults of a round.
type syncSummary struct {
	synced          bool   // some node completed the sync
	oldVersion      bool   // an older node pushes sessions without signaling completion
	timedOut        bool   // not all nodes responded in time
	leader          bool   // some node knows a leader
	members         int    // responders in this cluster
	unauthenticated int    // responders in another cluster
	rejection       string // one of their errors, the same in every round
}

func (s *syncSummary) add(a syncResult) {
	err := a.err
	s.leader = s.leader || a.leader
	s.synced = s.synced || err == nil
	s.oldVersion = s.oldVersion || errors.Is(err, errSyncUnsupported)
	if err == nil || errors.Is(err, errNotSynced) {
		s.members++
	}
	if _, authErr := errors.AsType[*link.ForeignNodeError](err); authErr {
		if s.unauthenticated++; s.rejection == "" || err.Error() < s.rejection {
			s.rejection = err.Error()
		}
	}
}

// collectSyncResults requests a sync from the known nodes, and from the `join` targets once they are resolved. It
// returns when all have responded, after syncIdleTimeout without progress, or when ctx is done.
func (c *cluster) collectSyncResults(ctx context.Context) (sum syncSummary) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	idleTimer := time.AfterFunc(syncIdleTimeout, cancel)
	defer idleTimer.Stop()
	results, done := make(chan syncResult), make(chan struct{})
	defer close(done)
	requested := map[string]bool{config.PeerAddr(c.resources.conf.Listen).String(): true}
	var waiting []string
	requestNew := func() {
		for _, addr := range c.linkAddrs() {
			if requested[addr] {
				continue
			}
			requested[addr], waiting = true, append(waiting, addr)
			go func() {
				leader, err := c.requestSync(ctx, addr)
				select {
				case results <- syncResult{addr, leader, err}:
				case <-done:
				}
			}()
		}
	}
	requestNew()
	joinResolved, expired := (<-chan struct{})(c.joinResolved), ctx.Done()
	for (len(waiting) > 0 || joinResolved != nil) && !(sum.synced && c.noneAlive(waiting)) {
		select {
		case a := <-results:
			waiting = slices.DeleteFunc(waiting, func(addr string) bool { return addr == a.addr })
			sum.add(a)
		case <-c.syncProgress:
			idleTimer.Reset(syncIdleTimeout)
		case <-joinResolved:
			joinResolved = nil
			requestNew()
		case <-expired: // the pending requests are canceled too
			joinResolved, expired = nil, nil
		}
	}
	sum.timedOut = ctx.Err() != nil
	return sum
}

// noteSyncProgress resets the idle timer of collectSyncResults, unless this node is rejected and the sync cannot
// succeed.
func (c *cluster) noteSyncProgress() {
	if raft := c.consensus.Load(); raft != nil && raft.Refusal() == nil {
		select {
		case c.syncProgress <- struct{}{}:
		default:
		}
	}
}

// noneAlive reports whether gossip considers none of the nodes at addrs alive. After a successful sync there is no need
// to wait for such nodes.
func (c *cluster) noneAlive(addrs []string) bool {
	return !slices.ContainsFunc(c.members(), func(m gossip.Member) bool { return m.Alive && slices.Contains(addrs, m.Link) })
}

// errNotSynced means that a cluster member had no state to send, or did not send it in time.
var errNotSynced = errors.New("it has told nothing")

// errSyncUnsupported is errNotSynced for a version without rpcStartupSync.
var errSyncUnsupported = fmt.Errorf("%w when asked", errNotSynced)

// requestSync asks the node at addr for a full sync, retrying until that node is ready. It reports whether that node
// knows a leader.
func (c *cluster) requestSync(ctx context.Context, addr string) (leader bool, err error) {
	body, err := json.Marshal(syncRequest{c.resources.identity.Boot})
	if err != nil {
		return false, err
	}
	for {
		text, err := c.link.Load().Call(ctx, addr, rpcStartupSync, body)
		if _, old := errors.AsType[*link.HandlerError](err); old {
			<-ctx.Done() // older versions push sessions unasked
			return false, errSyncUnsupported
		}
		var a syncResponse
		if authErr, ok := errors.AsType[*link.ForeignNodeError](err); ok {
			return false, fmt.Errorf("the node at %s is of another cluster: %w", addr, authErr)
		}
		if err == nil {
			err = json.Unmarshal(text, &a)
		}
		if a.Later {
			c.noteSyncProgress()
		}
		switch {
		case err != nil && !isDialError(err) && sleepCtx(ctx, syncRetryInterval):
			continue
		case err != nil:
			return false, err
		case a.Later && c.rejoinGossip(ctx, addr) && sleepCtx(ctx, syncRetryInterval):
			continue
		case a.Later, a.Index == 0:
			return a.Leader, errNotSynced
		}
		c.syncer.sessionSync.applyNewerRing(&a.keyResponse)
		return a.Leader, nil
	}
}

// isDialError reports whether a call failed because nothing listens at the address or it is unreachable.
func isDialError(err error) bool {
	failed, ok := errors.AsType[*net.OpError](err)
	return ok && failed.Op == "dial"
}

// rejoinGossip joins the gossip of the node at addr, which may have rejected this node so far or know only its previous
// boot. It reports whether ctx is still active.
func (c *cluster) rejoinGossip(ctx context.Context, addr string) bool {
	if at := gossipAddr(addr); at != "" {
		_, _ = c.gossip.Load().Join(ctx, []string{at}) // the caller retries
	}
	return ctx.Err() == nil
}

// handleStartupSync serves rpcStartupSync.
func (c *cluster) handleStartupSync(ctx context.Context, from link.Node, body []byte) ([]byte, error) {
	var q syncRequest
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("no question of a node that arrives: %w", err)
	}
	var a syncResponse
	if raft := c.consensus.Load(); raft != nil {
		leader, _ := raft.Leader()
		a.Leader = leader != ""
	}
	switch s := c.state(); {
	case !c.portsOpen.Load() || s.Cluster().ID == "" || c.consensus.Load().Refusal() != nil: // this node is not synced itself
	case !s.Admits(consensus.NodeID(from.ID), from.Key) || !c.isBootAlive(from.ID, q.Boot) || c.syncer.sessionSync.pushAllSessions(ctx, from.ID) != nil:
		a.Later = true
	default:
		a.keyResponse = keyResponse{Index: s.Index(), Ring: s.Ring(consensus.StickyRing)}
	}
	return json.Marshal(a)
}

// isBootAlive reports whether gossip sees the given boot of a node. From then on the node receives newly learned
// sessions.
func (c *cluster) isBootAlive(id string, boot uint64) bool {
	return slices.ContainsFunc(c.members(), func(m gossip.Member) bool { return m.ID == id && m.Alive && m.Boot == boot })
}

// handlePushSessions serves rpcPushSessions by storing the sessions.
func (c *cluster) handlePushSessions(_ context.Context, from link.Node, body []byte) ([]byte, error) {
	if c.portsOpen.Load() && !c.state().Admits(consensus.NodeID(from.ID), from.Key) {
		return nil, errors.New("the node has not joined")
	}
	zone, list, err := gossip.DecodeSessions(body, time.Now())
	if err != nil {
		return nil, err
	}
	c.syncer.sessionSync.onSessions(zone, list)
	c.noteSyncProgress()
	return nil, nil
}
