package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/transport"
)

// A live node can be out of sync with Raft because of a different cluster secret, a full disk or a firewalled port.
// Gossip shows only which capabilities the node lacks, so status requests ask each node for the cause.

// raftStatusResponse is the response to rpcRaftStatus.
type raftStatusResponse struct {
	Leader  string `json:"leader,omitempty"`
	Stopped string `json:"stopped,omitempty"` // why the node is not running Raft
	Closed  string `json:"closed,omitempty"`  // why the node's client ports are closed
	Address string `json:"address,omitempty"` // why the node cannot hold a virtual IP
}

// handleRaftStatus serves rpcRaftStatus.
func (c *Cluster) handleRaftStatus(context.Context, []byte) ([]byte, error) {
	s := c.Raft().Status()
	return json.Marshal(raftStatusResponse{Leader: string(s.Leader), Stopped: s.StopReason, Closed: c.RejectionReason(), Address: c.failover.AddressProblem()})
}

// SetRejectionReason records why the other nodes reject this one at startup, or "" once they admit it. It reports
// whether the reason changed.
func (c *Cluster) SetRejectionReason(why string) (changed bool) {
	changed = c.RejectionReason() != why
	c.joinRejectionReason.Store(&why)
	if changed {
		c.failover.Refresh()
	}
	return changed
}

// RejectionReason returns the reason given to SetRejectionReason.
func (c *Cluster) RejectionReason() string {
	if why := c.joinRejectionReason.Load(); why != nil {
		return *why
	}
	return ""
}

// allNodeProblemsMaxAge lets the requests of one "weir status" share a probe in a large cluster.
const allNodeProblemsMaxAge = time.Second

// AllNodeProblems is NodeProblems for all other live nodes. The caller must not modify the result.
func (c *Cluster) AllNodeProblems() map[string]string {
	probe := func() map[string]string { return c.NodeProblems(c.OtherAliveNodes()) }
	if c.IsFullMesh() {
		return probe()
	}
	return c.allNodeProblems.Get(allNodeProblemsMaxAge, probe)
}

// NodeProblems probes the nodes with the given IDs, and returns the problem of each live one that is out of sync, by node ID. It
// returns none once the cluster is closing, which cancels the queries.
func (c *Cluster) NodeProblems(ids []string) map[string]string {
	leader, _ := c.Raft().Leader()
	ctx := c.Context()
	problems := map[string]string{}
	for i, response := range c.callEach(ctx, ids, rpcRaftStatus) {
		m, _ := c.Member(ids[i])
		if !m.Alive || ctx.Err() != nil || (hasTimedOut(response.Err) && c.IsShortOfCPU()) {
			continue
		}
		if err := c.checkEpoch(m.ID); err != nil {
			problems[m.ID] = err.Error()
		} else if why := nodeProblem(&m, leader, response.Value, response.Err); why != "" {
			problems[m.ID] = why
		}
	}
	return problems
}

// nodeProblem returns why a node is out of sync, given its response to rpcRaftStatus, or "" if no problem is known.
func nodeProblem(m *gossip.Member, leader state.NodeID, response []byte, err error) string {
	var status raftStatusResponse
	if err == nil {
		err = json.Unmarshal(response, &status)
	}
	if authErr, ok := errors.AsType[*transport.ClusterMismatchError](err); ok {
		return authErr.Error()
	}
	if refused, ok := errors.AsType[*transport.RefusedError](err); ok {
		return "rejects connections from this node: " + refused.Reason
	}
	if _, responded := errors.AsType[*transport.HandlerError](err); responded {
		return ""
	}
	if failed, ok := errors.AsType[*transport.CallError](err); ok && failed.Busy {
		return ""
	}
	if opErr, ok := errors.AsType[*net.OpError](err); ok && opErr.Op == "remote error" {
		return "rejects this node's certificate because its cluster secret or cluster name differs"
	}
	follows := capability.Set(m.Impairments)&capability.FollowsLog == 0
	switch {
	case follows && isSlowResponse(err):
		return ""
	case err != nil:
		return fmt.Sprintf("cannot connect to the node's cluster port %s over TCP", m.Link)
	case status.Closed == "" && !m.Ready && follows:
		return "" // the node is starting or stopping
	case status.Closed+status.Stopped == "" && leader != "" && (status.Leader == "" || !follows):
		return "cannot reach the Raft leader"
	}
	return cmp.Or(status.Closed, status.Stopped, status.Address)
}

// isSlowResponse reports whether a node has accepted the connection of a call, and then taken too long. It, or this node, may only be short
// of CPU time.
func isSlowResponse(err error) bool { return hasTimedOut(err) && !transport.IsDialError(err) }

// hasTimedOut reports whether transport.QueryAllWithin has ended a call.
func hasTimedOut(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
}
