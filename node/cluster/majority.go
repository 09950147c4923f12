package cluster

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"maps"
	"slices"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/capability"
)

// voterList is the set of Raft voters as of a position in the log.
type voterList struct {
	Epoch uint32         `json:"epoch"`
	Index uint64         `json:"index"`
	IDs   []state.NodeID `json:"ids"`
}

// The sizes of the parts of an encoded voterList. A gossip record holds seven voters, and there are at most six.
const (
	voterListHeaderSize = 4 + 8
	nodeIDSize          = 16
)

func (l voterList) encode() []byte {
	b := binary.BigEndian.AppendUint32(nil, l.Epoch)
	b = binary.BigEndian.AppendUint64(b, l.Index)
	for _, id := range l.IDs {
		b, _ = hex.AppendDecode(b, []byte(id)) // node IDs are hexadecimal
	}
	return b
}

// decodeVoterList returns an empty list if b is malformed.
func decodeVoterList(b []byte) voterList {
	if len(b) < voterListHeaderSize || (len(b)-voterListHeaderSize)%nodeIDSize != 0 {
		return voterList{}
	}
	l := voterList{Epoch: binary.BigEndian.Uint32(b), Index: binary.BigEndian.Uint64(b[4:])}
	for id := range slices.Chunk(b[voterListHeaderSize:], nodeIDSize) {
		l.IDs = append(l.IDs, state.NodeID(hex.EncodeToString(id)))
	}
	return l
}

func (l voterList) hasSameVoters(o voterList) bool {
	return l.Epoch == o.Epoch && slices.Equal(l.IDs, o.IDs)
}

func (l voterList) supersedes(o voterList) bool {
	return len(l.IDs) > 0 && cmp.Or(cmp.Compare(l.Epoch, o.Epoch), cmp.Compare(l.Index, o.Index)) > 0
}

// newestVoters returns the voters. A node without a leader, or whose Raft is stopped, takes the newest list of any member that it
// reaches. Every majority of an outdated list has a node that knows the next one, so two sides cannot both find a majority.
func (c *Cluster) newestVoters() voterList {
	status := c.Raft().Status()
	own := voterList{Epoch: status.Cluster.Epoch, Index: status.LastIndex, IDs: status.Voters}
	newest := c.currentMembership().Voters
	if len(own.IDs) > 0 && c.isCurrentWithLeader(own, status.Leader) {
		if own.hasSameVoters(newest) {
			return newest // so that not every log entry changes the gossip record
		}
		return own
	}
	if own.supersedes(newest) {
		newest = own
	}
	for _, id := range c.OtherAliveNodes() {
		if other := decodeVoterList(c.membershipRecord(id, keyVoters)); other.supersedes(newest) {
			newest = other
		}
	}
	return newest
}

// isCurrentWithLeader reports whether this node reaches a leader that knows no newer voters than own. A leader's heartbeat alone does
// not show that: it carries no log entries, and TCP may deliver it long after a partition began.
func (c *Cluster) isCurrentWithLeader(own voterList, leader state.NodeID) bool {
	if leader == c.SelfID() {
		return true
	}
	m, _ := c.Member(string(leader))
	theirs := decodeVoterList(c.membershipRecord(string(leader), keyVoters))
	return m.Alive && (theirs.hasSameVoters(own) || !theirs.supersedes(own))
}

// countVotes returns how many of the given nodes this one reaches, and how many count. A node abstains if it cannot be acting on the
// other side of a partition: it was removed, has stopped, or has left gossip for an upgrade.
func (c *Cluster) countVotes(ids []state.NodeID) (reached, total int) {
	for _, id := range ids {
		n, _ := c.State().Node(id)
		m, _ := c.Member(string(id))
		switch {
		case n.Removed:
		case m.Alive || id == c.SelfID():
			reached++
			total++
		case m.KeepsServing && m.Boot >= n.Boot, c.Departure(id).Stopped:
		default:
			total++
		}
	}
	return reached, total
}

// activeMembers returns the members that were neither replaced nor left behind by a recovery.
func (c *Cluster) activeMembers() (ids []state.NodeID) {
	s := c.State()
	s.EachNode(func(id state.NodeID, n state.Node) {
		isCurrent := n.Epoch == s.Cluster().Epoch || id == c.SelfID()
		if isCurrent && !n.Removed && !c.Departure(id).Replaced {
			ids = append(ids, id)
		}
	})
	return ids
}

// Majority says whether a node reaches a majority of the voters.
type Majority struct {
	IsReached   bool
	ClusterSize int  // 0 if the node knows no cluster yet
	IsOnlyVoter bool // the node is a majority by itself
}

// Majority returns whether this node reaches a majority of the voters.
func (c *Cluster) Majority() Majority {
	voters := c.newestVoters().IDs
	reached, total := c.countVotes(voters)
	if total == 0 { // all voters abstain, or none is known
		reached, total = c.countVotes(c.activeMembers())
	}
	leader, _ := c.Raft().Leader() // a saved list may date from before this node handed its vote over
	return Majority{
		IsReached:   reached >= quorumSize(total),
		ClusterSize: max(c.NumKnownNodes(), len(voters)), // the initial voters are admitted only after the bootstrap
		IsOnlyVoter: len(voters) == 1 && leader == c.SelfID(),
	}
}

// NumActiveMembers returns the number of members that were neither replaced nor left behind by a recovery, and how many of them have not
// stopped.
func (c *Cluster) NumActiveMembers() (all, running int) {
	ids := c.activeMembers()
	_, running = c.countVotes(ids)
	return len(ids), running
}

func quorumSize(voters int) int { return voters/2 + 1 }

// workingVoters returns the voters that are alive and follow the log.
func (c *Cluster) workingVoters(status *consensus.Status) []state.NodeID {
	return slices.DeleteFunc(slices.Clone(status.Voters), func(id state.NodeID) bool {
		return !c.Capabilities(string(id)).Has(capability.FollowsLog)
	})
}

// FailureTolerance returns how many more voters can fail at once without the loss of the quorum.
func (c *Cluster) FailureTolerance() int {
	status := c.Raft().Status()
	return max(0, len(c.workingVoters(&status))-quorumSize(len(status.Voters)))
}

// CriticalLocalities returns the localities whose loss would end the quorum, if the live nodes are in several.
func (c *Cluster) CriticalLocalities() []string {
	votes := map[string]int{}
	for _, id := range c.NodesWith(capability.Member) {
		votes[c.localityOf(state.NodeID(id))] = 0
	}
	status := c.Raft().Status()
	working := c.workingVoters(&status)
	for _, id := range working {
		votes[c.localityOf(id)]++
	}
	delete(votes, "")
	tolerance := len(working) - quorumSize(len(status.Voters))
	if len(votes) < 2 || tolerance < 0 {
		return nil
	}
	maps.DeleteFunc(votes, func(_ string, count int) bool { return count <= tolerance })
	return slices.Sorted(maps.Keys(votes))
}
