package notify

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/transport"
)

const (
	// queryTimeout leaves a busy node time for a large ledger, because a late response makes two nodes send.
	queryTimeout = 4 * transport.RPCTimeout
	// failuresBeforeYielding is how many runs in a row must fail before other nodes are preferred.
	failuresBeforeYielding = 2
	// stallTimeout is how long a channel's loop may be silent, apart from the run of its program, before other nodes ignore it.
	stallTimeout = time.Minute
)

// stateRequest asks a node about one of its channels. It is a node-to-node format, as is senderState.
type stateRequest struct {
	Channel string `json:"channel"`
	Digest  uint64 `json:"digest,string"` // of the caller's ledger
	// HasChanged asks the node to fetch the caller's ledger now. A ledger travels only in responses, which are compressed.
	HasChanged bool `json:"has_changed,omitempty"`
}

// senderState is what makes a node the sender of a channel.
type senderState struct {
	Node      admin.NodeName `json:"node,omitzero"` // zero if the node does not run the channel
	IsFailing bool           `json:"failing,omitempty"`
	IsSender  bool           `json:"sender,omitempty"`
	Ledger    ledger         `json:"ledger,omitempty"` // only if it differs from the caller's
}

// isPreferredTo orders the nodes. The sender stays while its program works, so a node that returns or keeps crashing changes nothing.
func (a *senderState) isPreferredTo(b *senderState) bool {
	switch {
	case a.IsFailing != b.IsFailing:
		return b.IsFailing
	case a.IsSender != b.IsSender:
		return a.IsSender
	case a.Node.Name != b.Node.Name:
		return a.Node.Name < b.Node.Name
	}
	return a.Node.ID < b.Node.ID
}

func (s *Service) answerStateRequest(q stateRequest) senderState {
	c := findChannel(s.currentChannels(), q.Channel)
	if c == nil {
		return senderState{}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().After(c.activeUntil) {
		return senderState{}
	}
	state := c.stateLocked()
	switch {
	case q.Digest == c.ledger.digest():
	case q.HasChanged:
		signal(c.wake)
	default:
		state.Ledger = maps.Clone(c.ledger)
	}
	return state
}

func (c *channel) stateLocked() senderState {
	return senderState{Node: c.self, IsFailing: c.failures >= failuresBeforeYielding, IsSender: c.isSender}
}

// chooseSender merges the ledgers of other nodes, and reports whether this node sends. While another node is a better sender, it asks only
// that one.
func (c *channel) chooseSender(ctx context.Context) bool {
	var others []admin.Node
	for _, n := range c.svc.env.AliveNodes() {
		if n.Self {
			c.mu.Lock()
			c.self = n.NodeName
			c.mu.Unlock()
		} else {
			others = append(others, n)
		}
	}
	if i := slices.IndexFunc(others, func(n admin.Node) bool { return n.ID == c.senderID }); i >= 0 {
		if best, isSelf := c.compareWith(ctx, others[i:i+1]); !isSelf && best.IsSender {
			return false
		}
	}
	best, isSelf := c.compareWith(ctx, others)
	c.senderID = best.Node.ID
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isSender = isSelf
	return isSelf
}

// compareWith merges the ledgers of nodes, and returns the best sender among them and this one.
func (c *channel) compareWith(ctx context.Context, nodes []admin.Node) (best senderState, isSelf bool) {
	c.mu.Lock()
	best = c.stateLocked()
	q := stateRequest{Channel: c.name, Digest: c.ledger.digest()}
	c.mu.Unlock()
	isSelf = true
	states, _ := c.svc.query.All(ctx, nodes, q)
	for _, state := range states {
		c.merge(state.Ledger)
		if state.Node.ID != "" && state.isPreferredTo(&best) {
			best = state
			isSelf = false
		}
	}
	return best, isSelf
}

// publish saves the ledger if it has changed, and then makes the other nodes fetch that of a sender.
func (c *channel) publish(ctx context.Context) {
	c.mu.Lock()
	digest := c.ledger.digest()
	isSender := c.isSender
	c.mu.Unlock()
	if digest == c.publishedDigest {
		return
	}
	c.publishedDigest = digest
	c.svc.save()
	if isSender {
		others := slices.DeleteFunc(c.svc.env.AliveNodes(), func(n admin.Node) bool { return n.Self })
		c.svc.query.All(ctx, others, stateRequest{Channel: c.name, Digest: digest, HasChanged: true})
	}
}
