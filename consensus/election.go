package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/tick"
)

// Followers need not wait for the heartbeat timeout when the leader's process has exited, because its closed port shows
// that it is gone. A write issued as the leader is killed then takes 0.9 s (1.0 s at worst), compared with 2.2 s (3.0 s
// at worst) with the normal election timeout.

// leaderCrash records that the leader's process has exited.
type leaderCrash struct {
	leader     state.NodeID
	detectedAt time.Time
}

// setElectionTimeout adjusts the heartbeat and election timeouts. A node that is not fit to lead waits longer, so
// that others are elected first. After a leader crash the timeout drops to the leader lease, its minimum, since all
// nodes only need time to notice the crash. A wrongly detected crash is harmless: a node that still receives heartbeats
// does not vote for another leader.
func (i *raftInstance) setElectionTimeout(canLead bool) {
	timeout := i.opts.Timeouts.Heartbeat
	switch {
	case !canLead && !i.isLeader():
		timeout *= lowDiskHeartbeatMultiplier
	case i.leaderCrashed():
		timeout = i.opts.Timeouts.LeaderLease
	case i.usesLongHeartbeatTimeout(i.opts.ID, i.voters()):
		timeout *= lowDiskHeartbeatMultiplier
	}
	conf := i.raft.ReloadableConfig()
	if conf.HeartbeatTimeout == timeout {
		return
	}
	conf.HeartbeatTimeout = timeout
	conf.ElectionTimeout = timeout
	if err := i.raft.ReloadConfig(conf); err != nil {
		i.opts.Log.Warn(fmt.Sprintf("cluster: cannot set the Raft election timeout: %v", err))
	}
}

// usesLongHeartbeatTimeout reports whether node id has a long heartbeat timeout, so that the leader can send it fewer
// heartbeats. That is true of non-voters while the cluster has maxVoters voters, unless they run the oldest weir
// versions (state.FeatureLevelBase).
func (i *raftInstance) usesLongHeartbeatTimeout(id state.NodeID, voters []state.NodeID) bool {
	n, known := i.fsm.state().Node(id)
	return known && n.Level > state.FeatureLevelBase && len(voters) >= maxVoters && !slices.Contains(voters, id)
}

// leaderCrashed reports whether the leader crashed recently and has neither restarted nor been replaced.
func (i *raftInstance) leaderCrashed() bool {
	d := i.lastLeaderCrash.Load()
	if d == nil || time.Since(d.detectedAt) > 5*i.opts.Timeouts.Heartbeat {
		return false
	}
	id, _ := i.leader()
	return id == "" || (id == d.leader && d.detectedAt.After(i.raft.LastContact()))
}

// watchLeader checks whether the leader has crashed each time an inbound Raft connection closes.
func (c *Consensus) watchLeader(ctx context.Context, i *raftInstance) {
	broken := i.streamLayer.inboundConnClosed.wait()
	for {
		select {
		case <-broken:
		case <-ctx.Done():
			return
		}
		broken = i.streamLayer.inboundConnClosed.wait()
		if d := c.probeLeader(ctx, i); d != nil {
			c.opts.Log.Debug(fmt.Sprintf("cluster: leader %s refuses connections; shortening the election timeout", d.leader))
			i.lastLeaderCrash.Store(d)
			i.engineOrLeaderChanged.notify()
		}
	}
}

// probeLeader dials the leader and returns a leaderCrash if its port refuses connections and it has sent nothing since
// the probe began. Otherwise it returns nil. An exiting process may close its connections before its listener, so the
// dial is retried for a while.
func (c *Consensus) probeLeader(ctx context.Context, i *raftInstance) *leaderCrash {
	ctx, cancel := context.WithTimeout(ctx, c.opts.Timeouts.Heartbeat)
	defer cancel()
	began := time.Now()
	leader, addr := c.Leader()
	if leader == "" || leader == c.opts.ID || c.mustSpareVoters() {
		return nil
	}
	for {
		conn, err := i.streamLayer.mux.stream.Dial(ctx, addr)
		if err == nil {
			_ = conn.Close() // the dial was only a probe
			return nil
		}
		now, _ := i.leader()
		switch {
		case (now != leader && now != "") || i.raft.LastContact().After(began):
			return nil
		case errors.Is(err, syscall.ECONNREFUSED):
			return &leaderCrash{leader, time.Now()}
		case !tick.Sleep(ctx, c.opts.Timeouts.Heartbeat/20):
			return nil
		}
	}
}

// maxCallersDuringElection is the size of the largest cluster in which non-voters call the voters to find out why there is no leader.
const maxCallersDuringElection = 16

// mustSpareVoters reports whether this node is one of so many non-voters that their handshakes with the voters would delay an election.
func (c *Consensus) mustSpareVoters() bool {
	return c.State().MemberCount() > maxCallersDuringElection && !slices.Contains(c.Status().Voters, c.opts.ID)
}
