package consensus

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weir-lb/weir/consensus/state"
)

// levelNotice is the log level for normal but significant events. It lies between slog.LevelInfo and slog.LevelWarn.
const levelNotice = slog.LevelInfo + 2

// leaderLogger logs each of these events once: this node is a cluster member, the leader has changed, and there has
// been no leader for so long that changes are rejected. It is not safe for concurrent use.
type leaderLogger struct {
	loggedClusterMembership bool
	lastLoggedLeader        state.NodeID // empty until a leader has been logged
	noLeaderSince           time.Time    // zero while there is a leader
	loggedNoLeader          bool         // the "no leader" warning has been logged
}

// logChanges logs changes in cluster membership and leadership since the last call. It is called about once a second,
// and when the leader or the node table changes.
func (l *leaderLogger) logChanges(c *Consensus) {
	s := c.State()
	if c.opts.isStandalone() || s.Cluster().ID == "" {
		return
	}
	if !l.loggedClusterMembership {
		l.loggedClusterMembership = true
		c.logNotice("this node is a member of cluster %q (ID %s)", s.Cluster().Name, s.Cluster().ID)
		if s.Cluster().Name != c.opts.Cluster {
			c.opts.Log.Warn(fmt.Sprintf("cluster: name mismatch: the data directory belongs to cluster %q, "+
				"but the configuration says %q; both clusters will reject this node", s.Cluster().Name, c.opts.Cluster))
		}
	}
	id, _ := c.Leader()
	if id == "" {
		l.logNoLeader(c)
		return
	}
	l.noLeaderSince = time.Time{}
	if c.clearStopReason() {
		c.logNotice("Raft has resumed on this node")
	}
	n, known := s.Node(id)
	if !known || (id == l.lastLoggedLeader && !l.loggedNoLeader) {
		return // the leader was already logged, or is not in the node table yet and is logged once it registers
	}
	l.lastLoggedLeader = id
	l.loggedNoLeader = false
	if id == c.opts.ID {
		c.logNotice("this node is the leader")
	} else {
		c.logNotice("node %q is the leader", n.Name)
	}
}

// logNoLeader logs a warning once there has been no leader for longer than the write timeout.
func (l *leaderLogger) logNoLeader(c *Consensus) {
	switch {
	case l.noLeaderSince.IsZero():
		l.noLeaderSince = time.Now()
	case !l.loggedNoLeader && time.Since(l.noLeaderSince) > c.opts.Timeouts.Write:
		l.loggedNoLeader = true
		c.opts.Log.Warn(fmt.Sprintf(
			"cluster: no leader: %s; changes are rejected until a leader is elected, client traffic is not affected", c.describeVoters()))
	}
}

// describeVoters says which voters keep the cluster from electing a leader.
func (c *Consensus) describeVoters() string {
	if c.mustSpareVoters() {
		return `see "weir cluster members"`
	}
	missing, voters := c.unresponsiveVoters()
	switch {
	case len(missing) == 0:
		return "all voters are reachable"
	case c.opts.IsShortOfCPU():
		return "this node is short of CPU time"
	}
	return fmt.Sprintf(`%d of %d voters are unreachable or not running Raft: %s; see "weir cluster members"`,
		len(missing), voters, strings.Join(c.nodeNames(missing), ", "))
}

// unresponsiveVoters returns the voters that do not respond now or are not running Raft, and the total number of
// voters. It queries them directly, since gossip may lag.
func (c *Consensus) unresponsiveVoters() (missing []state.NodeID, voters int) {
	all := c.Status().Voters
	responded := map[state.NodeID]bool{c.opts.ID: true}
	for _, h := range c.collectVoterHellos(c.ctx) {
		responded[h.ID] = !h.RaftStopped
	}
	return slices.DeleteFunc(all, func(id state.NodeID) bool { return responded[id] }), len(all)
}

func (c *Consensus) logNotice(format string, args ...any) {
	c.opts.Log.Log(context.Background(), levelNotice, "cluster: "+fmt.Sprintf(format, args...))
}

// nodeNames returns the name of each node, or its ID if the name is unknown.
func (c *Consensus) nodeNames(ids []state.NodeID) (list []string) {
	s := c.State()
	for _, id := range ids {
		n, known := s.Node(id)
		if !known {
			n.Name = string(id)
		}
		list = append(list, n.Name)
	}
	return list
}

// newRaftLogger returns a logger that forwards hashicorp/raft's output at debug level. That output is repetitive, and
// this package logs the important events itself.
func newRaftLogger(log *slog.Logger) hclog.Logger {
	out := slog.NewLogLogger(log.Handler(), slog.LevelDebug).Writer()
	return hclog.New(&hclog.LoggerOptions{Name: "raft", Level: hclog.Warn, Output: out, DisableTime: true})
}
