package cluster

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
)

const (
	// replacementLead is how long before a member goes its replacement may have joined.
	replacementLead = 5 * time.Minute
	// crashReplacementDelay is how long a member that did not announce its shutdown must be gone to count as replaced.
	crashReplacementDelay = 30 * time.Second
	// crashDetectionTime is how long gossip takes to notice a crash. A replacement can join sooner.
	crashDetectionTime = 3 * time.Second
	// simultaneousJoinWindow is the time within which nodes count as having been started together.
	simultaneousJoinWindow = 5 * time.Second
	// formationPeriod is how long the admission of a large cluster's first nodes can take.
	formationPeriod = time.Minute
	// minRedundantSize is the size of the smallest cluster whose quorum tolerates a failure.
	minRedundantSize = 3
)

// roster records when the members came and went. It is not in the Raft state, because nodes also stop without a quorum. Each node
// keeps its own and merges those of others into it. A roster that has been published is not modified.
type roster map[state.NodeID]rosterEntry

// rosterEntry describes a member. Its times are Unix milliseconds.
type rosterEntry struct {
	JoinedAt int64 `json:"joined_at,omitempty"` // 0 until a leader has seen the member
	// Established means that the member cannot replace another: it is a founder, or has replaced one that was removed since.
	Established bool      `json:"established,omitempty"`
	Departure   departure `json:"departure,omitzero"` // zero while the member is alive
	Witness     bool      `json:"witness,omitempty"`  // when it last ran
}

// departure describes the end of one start of a member.
type departure struct {
	Boot       uint64       `json:"boot"`
	At         int64        `json:"at"`
	Stopped    bool         `json:"stopped,omitempty"` // it announced its shutdown, and serves no clients
	ReplacedBy state.NodeID `json:"replaced_by,omitempty"`
}

// earliestTime returns when the member may really have gone, or 0 if it has not.
func (d departure) earliestTime() int64 {
	if d.At == 0 || d.Stopped {
		return d.At
	}
	return d.At - crashDetectionTime.Milliseconds()
}

// updated returns d in the light of the member's entries in the node table and in gossip. m is zero if gossip does not know it.
func (d departure) updated(n state.Node, m gossip.Member, now time.Time) departure {
	if m.Alive {
		return departure{}
	}
	if boot := max(n.Boot, m.Boot); d.At == 0 || d.Boot < boot {
		d = departure{Boot: boot, At: now.UnixMilli()}
	}
	if m.Boot == d.Boot && m.Restarting && !m.KeepsServing {
		d.Stopped = true
		d.At = m.AliveChangedAt.UnixMilli()
	}
	return d
}

// observe returns a copy of r that has exactly the given members, with their current departures.
func (r roster) observe(members map[state.NodeID]state.Node, find func(id string) (gossip.Member, bool), now time.Time) roster {
	next := make(roster, len(members))
	for id, n := range members {
		m, _ := find(string(id))
		e := r[id]
		e.Departure = e.Departure.updated(n, m, now)
		if m.Alive {
			e.Witness = m.Witness
		}
		next[id] = e
	}
	for id, e := range r {
		_, isMember := next[id]
		if successor, ok := next[e.Departure.ReplacedBy]; ok && !isMember {
			successor.Established = true
			next[e.Departure.ReplacedBy] = successor
		}
	}
	return next
}

// merge adds what another node knows. It never marks a member as gone, because that node may only have been cut off from it.
func (r roster) merge(other roster) {
	for id, e := range r {
		if e.JoinedAt == 0 {
			e.JoinedAt = other[id].JoinedAt
			e.Established = e.Established || other[id].Established
		}
		own := &e.Departure
		if own.At != 0 && other[id].Departure.Boot >= own.Boot { // this node may never have seen that start
			e.Witness = e.Witness || other[id].Witness
		}
		switch theirs := other[id].Departure; {
		case own.At == 0 || theirs.At == 0:
		case theirs.Boot > own.Boot:
			*own = theirs
		case theirs.Boot == own.Boot && (theirs.Stopped || theirs.ReplacedBy != ""):
			own.At = min(own.At, theirs.At)
			own.Stopped = own.Stopped || theirs.Stopped
			own.ReplacedBy = max(own.ReplacedBy, theirs.ReplacedBy) // so that nodes agree after two leaders have decided
		}
		r[id] = e
	}
}

// recordJoins sets the missing join times. If all are missing, the cluster is new or was upgraded, and its members are founders.
func (r roster) recordJoins(now time.Time) {
	isFirst := true
	for _, e := range r {
		isFirst = isFirst && e.JoinedAt == 0
	}
	for id, e := range r {
		if e.JoinedAt == 0 {
			e.JoinedAt = now.UnixMilli()
			e.Established = e.Established || isFirst
			r[id] = e
		}
	}
}

// baseSizeFor returns the size that a cluster with a value of "expect" is meant to have at least. Most clusters that begin with one node grow.
func baseSizeFor(expect int) int {
	if expect <= 1 {
		return minRedundantSize
	}
	return expect
}

// recordReplacements pairs each stopped member, and each crashed non-voter, with a later member that has taken its place. A member replaces
// at most one other. byAge lists the members in the order of their joins, and baseSize is the result of baseSizeFor.
func (r roster) recordReplacements(byAge, voters []state.NodeID, baseSize int, now time.Time) {
	predecessors := map[state.NodeID]state.NodeID{}
	var gone []state.NodeID
	for _, id := range byAge {
		d := r[id].Departure
		hasCrashed := d.At != 0 && now.Sub(time.UnixMilli(d.At)) >= crashReplacementDelay
		if d.ReplacedBy != "" {
			predecessors[d.ReplacedBy] = id
		} else if d.Stopped || (hasCrashed && !slices.Contains(voters, id)) {
			gone = append(gone, id)
		}
	}
	if initial := r.initialSize(byAge, predecessors); initial > 2*baseSize { // too many to be replacements: "expect" counts only the seeds
		baseSize = initial
	}
	slices.SortStableFunc(gone, func(a, b state.NodeID) int { return cmp.Compare(r[a].Departure.At, r[b].Departure.At) })
	search := successorSearch{roster: r, byAge: byAge, baseSize: baseSize, predecessors: predecessors}
	for _, id := range gone {
		if successor := search.findFree(id); successor != "" {
			predecessors[successor] = id
			e := r[id]
			e.Departure.ReplacedBy = successor
			r[id] = e
		}
	}
}

// successorSearch finds members that can replace others.
type successorSearch struct {
	roster       roster
	byAge        []state.NodeID
	baseSize     int
	predecessors map[state.NodeID]state.NodeID // by successor
}

// findFree returns a member that replaces nobody yet and makes up for id, or "". If all candidates for id are taken, a candidate for one of
// their predecessors will do. That happens when a member that counted as replaced has returned.
func (s *successorSearch) findFree(id state.NodeID) state.NodeID {
	queue := []state.NodeID{id}
	for i := 0; i < len(queue); i++ {
		for _, candidate := range s.candidatesFor(queue[i]) {
			predecessor, isTaken := s.predecessors[candidate]
			if !isTaken {
				return candidate
			}
			if !slices.Contains(queue, predecessor) {
				queue = append(queue, predecessor)
			}
		}
	}
	return ""
}

// candidatesFor returns the members that joined at the right time to replace id, the oldest first.
func (s *successorSearch) candidatesFor(id state.NodeID) (list []state.NodeID) {
	position := slices.Index(s.byAge, id)
	size := 0 // of the cluster before the candidate joined
	for i, candidate := range s.byAge {
		if i > position && s.roster[candidate].canReplace(s.roster[id], size >= s.baseSize) {
			list = append(list, candidate)
		}
		if s.predecessors[candidate] == "" {
			size++
		}
	}
	return list
}

// initialSize returns how many members joined within formationPeriod of the first, and before any had gone, without replacing another.
func (r roster) initialSize(byAge []state.NodeID, predecessors map[state.NodeID]state.NodeID) (size int) {
	end := int64(math.MaxInt64)
	for _, id := range byAge {
		e := r[id]
		if e.JoinedAt > end {
			break
		}
		if predecessors[id] == "" {
			size++
		}
		end = min(end, e.JoinedAt+formationPeriod.Milliseconds(), cmp.Or(e.Departure.earliestTime(), end))
	}
	return size
}

// canReplace reports whether e joined at the right time to replace old. isSurplus means that the cluster was complete without e.
func (e rosterEntry) canReplace(old rosterEntry, isSurplus bool) bool {
	switch lead := old.Departure.At - e.JoinedAt; {
	case e.Established, e.Witness != old.Witness:
		return false
	case lead < 0:
		return true
	case !isSurplus || lead > replacementLead.Milliseconds():
		return false
	}
	return old.Departure.Stopped || e.JoinedAt-old.JoinedAt > simultaneousJoinWindow.Milliseconds()
}
