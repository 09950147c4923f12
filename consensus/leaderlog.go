package consensus

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"
)

// LevelNotice is the log level for normal but significant events. It lies between slog.LevelInfo and slog.LevelWarn.
const LevelNotice = slog.LevelInfo + 2

// leaderLogger logs each of these events once: this node is a cluster member, the leader has changed, and there has
// been no leader for so long that changes are rejected. It is not safe for concurrent use.
type leaderLogger struct {
	loggedMember   bool      // cluster membership has been logged
	leader         NodeID    // the last leader logged, or empty
	noLeaderSince  time.Time // zero while there is a leader
	loggedNoLeader bool      // the missing leader has been logged
}

// logChanges logs what has changed since the last call. It is called about once a second, and when the leader or the
// node table changes.
func (h *leaderLogger) logChanges(c *Consensus) {
	s := c.State()
	if c.o.Stream == nil || s.Cluster().ID == "" {
		return
	}
	if !h.loggedMember {
		h.loggedMember = true
		h.notice(c, "this node is a member of %q, whose id is %s", s.Cluster().Name, s.Cluster().ID)
		if s.Cluster().Name != c.o.Cluster {
			c.o.Log.Warn(fmt.Sprintf("cluster: the data folder is of cluster %q, and the configuration names %q: the nodes of neither let this one in", s.Cluster().Name, c.o.Cluster))
		}
	}
	id, _ := c.Leader()
	if id == "" {
		h.logNoLeader(c)
		return
	}
	h.noLeaderSince = time.Time{}
	if c.clearProblem() {
		h.notice(c, "this node takes part in Raft again")
	}
	n, known := s.Node(id)
	if !known || id == h.leader && !h.loggedNoLeader {
		return // a leader missing from the node table will be added shortly
	}
	h.leader, h.loggedNoLeader = id, false
	if id == c.o.ID {
		h.notice(c, "this node is the leader")
	} else {
		h.notice(c, "node %q is the leader", n.Name)
	}
}

// logNoLeader logs a warning once there has been no leader for longer than the write timeout.
func (h *leaderLogger) logNoLeader(c *Consensus) {
	switch {
	case h.noLeaderSince.IsZero():
		h.noLeaderSince = time.Now()
	case !h.loggedNoLeader && time.Since(h.noLeaderSince) > c.o.Timeouts.Write:
		h.loggedNoLeader = true
		why := "all voters answer"
		missing, voters := c.unresponsiveVoters()
		if len(missing) > 0 {
			why = fmt.Sprintf(`%d of %d voters are missing, or take no part in Raft: %s; "weir cluster members" tells more`, len(missing), voters, strings.Join(c.nodeNames(missing), ", "))
		}
		c.o.Log.Warn(fmt.Sprintf("cluster: there is no leader: %s; changes are refused until there is one, and requests are served as before", why))
	}
}

// unresponsiveVoters returns the voters that do not respond now or are not running Raft, and the total number of
// voters. It queries them directly, since gossip may lag.
func (c *Consensus) unresponsiveVoters() (missing []NodeID, voters int) {
	all := c.Status().Voters
	responded := map[NodeID]bool{c.o.ID: true}
	for _, h := range c.collectHellos(c.ctx) {
		responded[h.ID] = !h.Aside
	}
	for _, id := range all {
		if !responded[id] {
			missing = append(missing, id)
		}
	}
	return missing, len(all)
}

// NeededForQuorum reports whether the cluster would have no quorum without id, and returns the other voters that do not
// respond. It queries all of them. For a non-voter it returns nil, false.
func (c *Consensus) NeededForQuorum(id NodeID) (missing []NodeID, needed bool) {
	voters := c.Status().Voters
	if !slices.Contains(voters, id) {
		return nil, false
	}
	missing, _ = c.unresponsiveVoters()
	missing = slices.DeleteFunc(missing, func(other NodeID) bool { return other == id })
	others := len(voters) - 1
	return missing, 2*(others-len(missing)) <= others
}

func (h *leaderLogger) notice(c *Consensus, format string, args ...any) {
	c.o.Log.Log(context.Background(), LevelNotice, "cluster: "+fmt.Sprintf(format, args...))
}

// nodeNames returns the name of each node, or its ID if the name is unknown.
func (c *Consensus) nodeNames(ids []NodeID) (list []string) {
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
