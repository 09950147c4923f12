package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/task"
)

// Nodes learn each other's epochs from hellos, which all versions send. The node with the higher epoch enforces the fence, so it holds
// against older binaries and costs nothing in a cluster that was never recovered. Every refusal leads to a hello, which makes the node
// with the lower epoch rejoin, or corrects an outdated record.

// epochReportTTL is how long a hello counts as evidence of differing epochs, as a multiple of Timeouts.Heartbeat.
const epochReportTTL = 10

var (
	errOtherEpoch      = errors.New("the nodes are in different recovery epochs")
	errSupersededState = errors.New("this node has yet to get the state of the recovered cluster")
)

// epochFence holds this node's epoch and those of the others. The zero value is ready to use.
type epochFence struct {
	changeMu        task.SlowMutex // serializes Recover and enterLatestEpoch
	current, latest atomic.Pointer[logEpoch]
	entered         eventNotifier // notified when current changes
	missed          atomic.Uint32 // see MissedEpoch
	followed        atomic.Uint32 // the epoch in which this node last was caught up with the leader

	mu      sync.Mutex
	reports map[state.NodeID]epochReport
	toGreet map[state.NodeID]bool
}

// epochReport is the last hello of another node.
type epochReport struct {
	hello helloMessage
	at    time.Time

	// An older binary reports its former epoch until it has applied the new one. These fields tell whether it has that epoch's log.
	hasNoLog      bool
	followsOldLog bool // although it has joined in the new epoch
}

func (f *epochFence) report(id state.NodeID) (r epochReport, found bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	r, found = f.reports[id]
	return r, found
}

func (f *epochFence) updateReport(id state.NodeID, update func(*epochReport)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.reports == nil {
		f.reports = map[state.NodeID]epochReport{}
	}
	r := f.reports[id]
	update(&r)
	f.reports[id] = r
}

// greetSoon schedules a hello to a node whose epoch may differ.
func (f *epochFence) greetSoon(id state.NodeID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.toGreet == nil {
		f.toGreet = map[state.NodeID]bool{}
	}
	f.toGreet[id] = true
}

// observeEpoch processes the hello in a request or response. h may be nil.
func (c *Consensus) observeEpoch(h *helloMessage) {
	if h == nil || h.ID == c.opts.ID || h.Cluster != c.opts.Cluster {
		return
	}
	ownID := c.clusterIdentity().ID
	if areDifferentClusters(ownID, h.ClusterID) || max(h.Epoch, c.latestEpoch().Number) == 0 {
		return
	}
	n, _ := c.State().Node(h.ID)
	leader, _ := c.Leader()
	hasOtherLeader := h.Leader != "" && h.Leader != leader
	c.fence.updateReport(h.ID, func(r *epochReport) {
		r.hello = *h
		r.at = time.Now()
		r.hasNoLog = !h.Formed || (r.hasNoLog && !hasOtherLeader)
		r.followsOldLog = h.Epoch < n.Epoch && hasOtherLeader
	})
	if h.ClusterID != "" && (ownID != "" || c.canJoinVia(h.ID)) {
		c.raiseLatestEpoch(h.epoch())
	}
}

// IsInOtherEpoch reports whether a forced recovery separates this node's log from that of node id, or may do so. What such a node says
// about the log or the replicated state must be ignored.
func (c *Consensus) IsInOtherEpoch(id state.NodeID) bool {
	own := c.latestEpoch()
	if own.Number == 0 || id == c.opts.ID {
		return false
	}
	r, _ := c.fence.report(id)
	if r.hello.Epoch >= own.Number {
		return !own.matches(r.hello.epoch())
	}
	n, _ := c.State().Node(id)
	return n.Epoch != own.Number || r.followsOldLog
}

// CheckEpoch returns an error if this node must not exchange replicated state with node id, because of a forced recovery.
func (c *Consensus) CheckEpoch(id state.NodeID) error {
	switch {
	case c.HasSupersededState():
		return errSupersededState
	case c.IsInOtherEpoch(id):
		c.fence.greetSoon(id)
		return errOtherEpoch
	}
	return nil
}

// checkRequestEpoch is CheckEpoch for a request to the leader. It admits the two steps by which a node without a log rejoins.
func (c *Consensus) checkRequestEpoch(from state.NodeID, m *rpcRequest) error {
	if c.isReadmissionAfterRecovery(from, m) {
		c.fence.updateReport(from, func(r *epochReport) { r.hasNoLog = true })
		return nil
	}
	err := c.CheckEpoch(from)
	if err == nil {
		return nil
	}
	if r, _ := c.fence.report(from); r.hasNoLog && c.isJoinRequest(from, m) {
		return nil
	}
	return fmt.Errorf("%w: %w", errNoLeader, err)
}

// isReadmissionAfterRecovery reports whether the sender of m has lost its log in a recovered cluster. It may be missing from the node
// table, if it has joined the nodes that missed the recovery.
func (c *Consensus) isReadmissionAfterRecovery(from state.NodeID, m *rpcRequest) bool {
	return m.Kind == rpcReadmit && m.Node == from && c.latestEpoch().Number > 0
}

// checkEpochBeforeDial fences an outbound Raft connection. One check covers all its messages and responses, because connections end with
// their Raft instance. The hello also lets the connection pass the other node's acceptsRaftFrom.
func (c *Consensus) checkEpochBeforeDial(ctx context.Context, id state.NodeID, addr string) error {
	if c.latestEpoch().Number == 0 {
		return nil
	}
	if _, err := c.callNode(ctx, addr, rpcRequest{Kind: rpcHello, Hello: c.localHello(nil)}); err != nil {
		return err
	}
	if c.IsInOtherEpoch(id) || c.currentEpoch().Number < c.latestEpoch().Number {
		return errOtherEpoch
	}
	return nil
}

// acceptsRaftFrom fences an inbound Raft connection. The node table is no evidence here: an older binary may have fetched the old log again.
func (c *Consensus) acceptsRaftFrom(id state.NodeID) bool {
	if r, _ := c.fence.report(id); c.currentEpoch().matches(r.hello.epoch()) {
		return true
	}
	c.fence.greetSoon(id)
	return false
}

// isFromOtherFork reports whether the sender of h has a log that this node will not adopt.
func (c *Consensus) isFromOtherFork(h helloMessage) bool {
	own := c.latestEpoch()
	return h.Formed && (h.Epoch < own.Number || own.conflictsWith(h.epoch()))
}

// recentHellos returns the last hellos within epochReportTTL, sorted by name. It omits removed nodes.
func (c *Consensus) recentHellos() (list []helloMessage) {
	c.fence.mu.Lock()
	defer c.fence.mu.Unlock()
	for id, r := range c.fence.reports {
		n, _ := c.State().Node(id)
		isRemoved := n.Removed && !c.HasSupersededState()
		if !isRemoved && time.Since(r.at) < epochReportTTL*c.opts.Timeouts.Heartbeat {
			list = append(list, r.hello)
		}
	}
	slices.SortFunc(list, func(a, b helloMessage) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// mismatchedHellos returns the recent hellos of the nodes that serve the state of another epoch.
func (c *Consensus) mismatchedHellos() []helloMessage {
	return slices.DeleteFunc(c.recentHellos(), func(h helloMessage) bool {
		return h.ClusterID == "" || (!h.Superseded && !c.IsInOtherEpoch(h.ID))
	})
}

// findSeparateRecovery returns the hello of a node whose epoch conflicts with this node's.
func (c *Consensus) findSeparateRecovery() (helloMessage, bool) {
	for _, h := range c.recentHellos() {
		if c.latestEpoch().conflictsWith(h.epoch()) {
			return h, true
		}
	}
	return helloMessage{}, false
}

// recoveredNodeAddrs returns where a node with a superseded state can rejoin. Its node table may lack those nodes.
func (c *Consensus) recoveredNodeAddrs() (addrs []string) {
	if !c.HasSupersededState() {
		return nil
	}
	for _, h := range c.recentHellos() {
		if !h.Superseded && c.latestEpoch().matches(h.epoch()) {
			addrs = append(addrs, h.Addr)
		}
	}
	return addrs
}

// takeEpochCheckAddrs returns the addresses of a few nodes whose epoch differs or is in doubt, and resets greetSoon.
func (c *Consensus) takeEpochCheckAddrs() (addrs []string) {
	c.fence.mu.Lock()
	ids := slices.Collect(maps.Keys(c.fence.toGreet))
	clear(c.fence.toGreet)
	c.fence.mu.Unlock()
	for _, id := range ids {
		r, _ := c.fence.report(id)
		addrs = append(addrs, cmp.Or(r.hello.Addr, c.resolveAddr(id, "")))
	}
	if slices.Contains(addrs, "") { // a node that is not in the node table may be at any address
		addrs = append(addrs, c.remoteAddrs()...)
	}
	if !c.HasSupersededState() {
		for _, h := range c.mismatchedHellos() {
			addrs = append(addrs, h.Addr)
		}
	}
	addrs = c.distinctRemoteAddrs(addrs)
	rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
	return addrs[:min(len(addrs), firstHelloTargets)]
}

// EpochMismatch describes how running nodes disagree after a forced recovery, or returns "".
func (c *Consensus) EpochMismatch() string {
	own := c.latestEpoch()
	if h, found := c.findSeparateRecovery(); found {
		return fmt.Sprintf(`the logs of nodes %s and %s were recovered separately; run "weir cluster recover --cluster-id %s" `+
			"on the one whose changes are to be kept", c.opts.Name, h.Name, c.State().Cluster().ID)
	}
	const behind = "node %s does not have the state of epoch %d yet"
	if c.HasSupersededState() {
		return fmt.Sprintf(behind, c.opts.Name, own.Number)
	}
	if list := c.mismatchedHellos(); len(list) > 0 {
		return fmt.Sprintf(behind, list[0].Name, own.Number)
	}
	return ""
}
