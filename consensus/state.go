package consensus

import (
	"time"

	"github.com/weir-lb/weir/config"
)

// State is the replicated state as of one log index. It is immutable and safe for concurrent use. The zero State
// corresponds to an empty log. Values returned by its methods share memory with it and must not be modified.
type State struct {
	index     uint64
	now       int64 // log time, in Unix milliseconds; monotonic
	cluster   Cluster
	upstreams table[config.UpstreamKey, Edits]
	answers   table[string, Answer] // by Question.key
	rings     [ringCount]Ring
	nodes     table[NodeID, Node]
	keyvals   table[string, KeyvalEntry] // by keyvalKey
	results   resultCache                // of recent requests
}

// Cluster is the identity of a cluster.
type Cluster struct {
	Name string `json:"name,omitempty"`
	ID   string `json:"id,omitempty"` // 32 hexadecimal digits; empty before bootstrap
	// Epoch is incremented by each forced recovery from a lost quorum.
	Epoch uint32 `json:"epoch,omitempty"`
}

// Index returns the log index of the last applied command.
func (s *State) Index() uint64 { return s.index }

// Now returns log time: the latest timestamp that a leader gave a command.
func (s *State) Now() time.Time { return time.UnixMilli(s.now) }

// Cluster returns the identity of the cluster.
func (s *State) Cluster() Cluster { return s.cluster }

// Apply returns the next state and the result of command c, which has the given log index and leader timestamp. A
// rejected command advances only the index and the time. A command with a recently seen request ID is not applied
// again; it gets its earlier result.
func (s *State) Apply(c Command, index uint64, at time.Time) (*State, Result) {
	if index <= s.index {
		return s, Result{Index: s.index, Code: Invalid, Reason: "the log has gone past this index"}
	}
	d := draft{State: *s, actor: c.Actor}
	d.index, d.leaderTime = index, at.UnixMilli()
	d.now = max(s.now, d.leaderTime)
	d.expireResults()
	unchanged := d.State
	if old, ok := s.Result(c.Request); ok {
		return &unchanged, old
	}
	result := Result{Index: index}
	if c.Change != nil { // nil for a skippable command from a newer version
		if r := c.Change.apply(&d); r != nil {
			d.State = unchanged
			result.Code, result.Reason = r.code, r.reason
		}
	}
	d.cacheResult(c.Request, result)
	next := d.State
	return &next, result
}

// draft is the next state while a command is being applied.
type draft struct {
	State
	actor      string
	leaderTime int64 // the leader's timestamp of the command
}

// Form sets the identity of a cluster. It is the cluster's first command.
type Form struct {
	Name string `json:"name"`
	ID   string `json:"id"` // 32 hexadecimal digits
}

func (f *Form) apply(d *draft) *refusal {
	switch {
	case !isID(f.ID) || f.Name == "":
		return refuse(Invalid, "a cluster has a name and an id of 32 hexadecimal digits")
	case d.cluster.ID == f.ID && d.cluster.Name == f.Name:
		return nil
	case d.cluster.ID != "":
		return refuse(Exists, "this is cluster %s already", d.cluster.ID)
	}
	d.cluster.Name, d.cluster.ID = f.Name, f.ID
	return nil
}

// RaiseEpoch records a forced recovery. Nodes that missed it are recognized by their lower epoch.
type RaiseEpoch struct {
	To uint32 `json:"to"`
}

func (r *RaiseEpoch) apply(d *draft) *refusal {
	if r.To <= d.cluster.Epoch {
		return refuse(Conflict, "the epoch is %d already", d.cluster.Epoch)
	}
	d.cluster.Epoch = r.To
	return nil
}

// Batch is a list of changes that are applied atomically.
type Batch []Change

func (b *Batch) apply(d *draft) *refusal {
	for i, c := range *b {
		if r := c.apply(d); r != nil {
			return refuse(r.code, "change %d of %d: %s", i+1, len(*b), r.reason)
		}
	}
	return nil
}

// isID reports whether text is 16 bytes in hexadecimal.
func isID(text string) bool {
	if len(text) != 32 {
		return false
	}
	for _, c := range []byte(text) {
		if (c < '0' || c > '9') && (c < 'a' || c > 'f') {
			return false
		}
	}
	return true
}
