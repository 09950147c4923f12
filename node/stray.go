package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/node/link"
)

// A node may be alive, and follow nothing of what is agreed on: with another
// cluster secret, a full disk, or a port that a firewall closes. Gossip does not
// show it, so the others are asked when an operator wants to know.

// verbFollow asks a node how it follows what is agreed on.
const verbFollow = "follow"

// following is the answer.
type following struct {
	Leader  string `json:"leader,omitempty"`
	Stopped string `json:"stopped,omitempty"` // why it takes no part in Raft
	Closed  string `json:"closed,omitempty"`  // why it takes no clients
	Address string `json:"address,omitempty"` // why it cannot hold a virtual IP
}

// follows answers verbFollow.
func (c *cluster) follows() ([]byte, error) {
	s := c.consensus.Load().Status()
	f := following{Leader: string(s.Leader), Stopped: s.Stopped, Address: c.addressProblem()}
	if why := c.closed.Load(); why != nil {
		f.Closed = *why
	}
	return json.Marshal(f)
}

// troubles gives the nodes that are alive and do not follow what is agreed on, by
// id, with the reason.
func (c *cluster) troubles() map[string]string {
	if c.resources.conf == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.life(), callPatience)
	defer cancel()
	leader, _ := c.consensus.Load().Leader()
	out := map[string]string{}
	var mu sync.Mutex
	var calls sync.WaitGroup
	for _, m := range c.members() {
		if !m.Alive || m.ID == string(c.self()) {
			continue
		}
		calls.Go(func() {
			why := c.troubleOf(ctx, &m, leader)
			mu.Lock()
			defer mu.Unlock()
			if why != "" {
				out[m.ID] = why
			}
		})
	}
	calls.Wait()
	return out
}

// troubleOf tells why a node does not follow; "": it does, as far as can be known.
func (c *cluster) troubleOf(ctx context.Context, m *gossip.Member, leader consensus.NodeID) string {
	text, err := c.link.Load().Call(ctx, m.Link, verbFollow, nil)
	var f following
	if err == nil {
		err = json.Unmarshal(text, &f)
	}
	if stranger, ok := errors.AsType[*link.StrangerError](err); ok {
		return stranger.Error()
	}
	if refused, ok := errors.AsType[*link.RefusedError](err); ok {
		return "it refuses this node: " + refused.Reason
	}
	if _, old := errors.AsType[*link.HandlerError](err); old {
		return "" // a program that does not know the question
	}
	if told, ok := errors.AsType[*net.OpError](err); ok && told.Op == "remote error" {
		return "it refuses this node's certificate, since it has another cluster secret or another cluster's name"
	}
	switch {
	case err != nil:
		return fmt.Sprintf("its port %s does not answer this node by TCP", m.Link)
	case f.Closed == "" && !m.Ready:
		return "" // it has just started, or goes
	case f.Closed+f.Stopped == "" && f.Leader == "" && leader != "":
		return "it finds no leader"
	}
	return cmp.Or(f.Closed, f.Stopped, f.Address)
}
