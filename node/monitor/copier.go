package monitor

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/history"
	"github.com/weir-lb/weir/node/transport"
)

const (
	rpcHistoryCopy = "history-copy" // takes a history.Excerpt of the caller, and returns a copyReceipt

	// historyCopies is the number of other nodes that hold a copy of a node's totals and events.
	historyCopies = 2
	// maxCopyCandidates is the number of nodes among which the holders are chosen. It keeps the copies of a large cluster from
	// gathering on the few nodes that can store them.
	maxCopyCandidates = 6
	// idleCopyInterval is how often a node of a large cluster updates the copies while it has nothing to report but that.
	idleCopyInterval = 10 * time.Second
	// copyTimeout limits one RPC.
	copyTimeout = 2 * time.Second
	// finalCopyTimeout is how long a shutdown or an upgrade waits for the holders.
	finalCopyTimeout = 300 * time.Millisecond
)

// copyReceipt confirms an excerpt.
type copyReceipt struct {
	// Process is random, and changes when the holder restarts. It may then have lost earlier excerpts.
	Process string `json:"process"`
}

// copier sends this node's totals and events to the next nodes in the order of their IDs, and receives those of the previous ones.
// It does not pass on what it has received, so the copies of a lost node are gone once their holders are replaced too.
type copier struct {
	archive *history.Archive
	selfID  string
	send    func(ctx context.Context, to admin.Node, x history.Excerpt) (copyReceipt, error)
	holders map[string]holderState // by node ID
}

// holderState is what the copier knows about a node that it has sent to.
type holderState struct {
	boot        uint64 // the node's boot count at that time
	receipt     copyReceipt
	copiedUntil int64 // in Unix seconds; 0 if the node has no complete copy
	failedAt    time.Time
}

// handleCopies makes this node accept the copies of others.
func (svc *Service) handleCopies() {
	receipt := copyReceipt{Process: rand.Text()}
	svc.cluster.HandleJSON(rpcHistoryCopy, func(ctx context.Context, body string) (any, error) {
		var x history.Excerpt
		if err := json.Unmarshal([]byte(body), &x); err != nil {
			return nil, err
		}
		if x.Origin.ID != transport.CallerID(ctx) {
			return nil, errors.New("the statistics are not those of the calling node")
		}
		svc.archive.Merge(x)
		return receipt, nil
	})
}

func (svc *Service) sendCopy(ctx context.Context, to admin.Node, x history.Excerpt) (receipt copyReceipt, err error) {
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	body, err := json.Marshal(x)
	if err == nil {
		err = svc.env.CallNode(ctx, to, rpcHistoryCopy, body, &receipt)
	}
	return receipt, err
}

// runCopier updates the copies once a second, and when ctx is done.
func (svc *Service) runCopier(ctx context.Context) {
	if svc.cluster.Config() == nil {
		return
	}
	c := copier{archive: &svc.archive, selfID: string(svc.cluster.SelfID()), send: svc.sendCopy}
	var copiedAt time.Time
	for awaitNextSecond(ctx, archiveDelay) {
		canWait := time.Since(copiedAt) < idleCopyInterval && !svc.cluster.IsFullMesh() && c.hasNoNewsSince(copiedAt)
		if canWait || svc.cluster.IsConverging() {
			continue
		}
		copiedAt = time.Now()
		c.update(ctx, svc.env.Nodes())
	}
	final, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalCopyTimeout)
	defer cancel()
	c.update(final, svc.env.Nodes())
}

// hasNoNewsSince reports whether this node has had no requests and no events since the copy at t.
func (c *copier) hasNoNewsSince(t time.Time) bool {
	x, _ := c.archive.Excerpt(c.selfID, t.Unix()-1)
	return len(x.Totals)+len(x.Events) == 0
}

// update brings the copies up to date.
func (c *copier) update(ctx context.Context, nodes []admin.Node) {
	current := map[string]holderState{}
	for _, n := range nodes {
		if state := c.holders[n.ID]; state.boot == n.Boot { // a node that has restarted, perhaps with a new binary, gets another chance
			current[n.ID] = state
		}
	}
	c.holders = current
	holders := c.selectHolders(nodes)
	for i, response := range transport.QueryAll(holders, func(n admin.Node) (holderState, error) { return c.copyTo(ctx, n) }) {
		state := response.Value
		state.boot = holders[i].Boot
		if response.Err != nil {
			state.failedAt = time.Now()
		}
		c.holders[holders[i].ID] = state
	}
}

// selectHolders returns the members that follow this node in the order of IDs. It prefers those that can store. Nodes that have
// failed, such as frozen ones, are tried in turn only while there are no others.
func (c *copier) selectHolders(nodes []admin.Node) []admin.Node {
	ring := slices.DeleteFunc(slices.Clone(nodes), func(n admin.Node) bool { return n.Self || !n.Capabilities.Has(capability.Member) })
	byFailure := func(a, b admin.Node) int { return c.holders[a.ID].failedAt.Compare(c.holders[b.ID].failedAt) }
	slices.SortFunc(ring, func(a, b admin.Node) int {
		return cmp.Or(byFailure(a, b), transport.CompareAfter(c.selfID, a.ID, b.ID))
	})
	ring = ring[:min(len(ring), maxCopyCandidates)]
	slices.SortStableFunc(ring, func(a, b admin.Node) int {
		return cmp.Or(byFailure(a, b), trueFirst(a.Capabilities.Has(capability.CanStore), b.Capabilities.Has(capability.CanStore)))
	})
	return ring[:min(len(ring), historyCopies)]
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// copyTo sends a node the seconds since the last call, and everything if it turns out to lack what came before.
func (c *copier) copyTo(ctx context.Context, n admin.Node) (holderState, error) {
	state := c.holders[n.ID]
	state.failedAt = time.Time{}
	since := cmp.Or(state.copiedUntil, c.archive.End(c.selfID))
	end, receipt, err := c.sendSince(ctx, n, since)
	if err == nil && receipt != state.receipt {
		end, receipt, err = c.sendSince(ctx, n, 0)
	}
	if err == nil {
		state.receipt = receipt
		state.copiedUntil = end
	}
	return state, err
}

// sendSince sends an excerpt in parts, and returns its end.
func (c *copier) sendSince(ctx context.Context, n admin.Node, since int64) (end int64, receipt copyReceipt, err error) {
	x, ok := c.archive.Excerpt(c.selfID, since)
	if !ok {
		return 0, copyReceipt{}, nil
	}
	for i, part := range x.Split() {
		next, err := c.send(ctx, n, part)
		if err != nil {
			return 0, copyReceipt{}, err
		}
		if i == 0 { // if the node restarts between two parts, the next receipt differs from this one
			receipt = next
		}
	}
	return cmp.Or(x.Recorded.End(), since), receipt, nil
}
