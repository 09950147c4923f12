package state

import (
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
)

// State is the replicated state as of one log index. It is immutable and safe for concurrent use. The zero State
// corresponds to an empty log. Values returned by its methods share memory with it and must not be modified.
type State struct {
	appliedIndex           uint64
	lastLogTimestampMillis int64 // latest leader timestamp, in Unix milliseconds; monotonic
	cluster                Cluster
	upstreamEdits          sortedTable[config.UpstreamKey, UpstreamEdits]
	dnsAnswers             sortedTable[string, DNSAnswer] // keyed by DNSQuery.key
	keyRings               [NumKeyRings]KeyRing
	nodes                  sortedTable[NodeID, Node]
	keyvals                sortedTable[string, KeyvalEntry] // keyed by keyvalKey(zone, key)
	documents              sortedTable[string, Document]
	recentResults          resultCache
}

// Cluster is the identity of a cluster.
type Cluster struct {
	Name string `json:"name,omitempty"`
	ID   string `json:"id,omitempty"` // 32 hexadecimal digits; empty before bootstrap
	// Epoch is incremented by each forced recovery from a lost quorum.
	Epoch uint32 `json:"epoch,omitempty"`
}

// Index returns the log index of the last applied command.
func (s *State) Index() uint64 { return s.appliedIndex }

// LogTime returns the latest timestamp that a leader has given a command in the Raft log.
func (s *State) LogTime() time.Time { return time.UnixMilli(s.lastLogTimestampMillis) }

// Cluster returns the identity of the cluster.
func (s *State) Cluster() Cluster { return s.cluster }

// NodesUnchangedSince is like UpstreamsUnchangedSince, for the table of cluster nodes.
func (s *State) NodesUnchangedSince(o *State) bool { return s.nodes.SharesAllChunks(o.nodes) }

// UpstreamsUnchangedSince reports whether s has the same runtime upstream edits and DNS answers as the earlier state o.
// It compares only copy-on-write storage pointers, so it may return false for equal contents.
func (s *State) UpstreamsUnchangedSince(o *State) bool {
	return s.upstreamEdits.SharesAllChunks(o.upstreamEdits) && s.dnsAnswers.SharesAllChunks(o.dnsAnswers)
}

// Apply returns the next state and the result of command c, which has the given log index and leader timestamp. A
// rejected command advances only the index and the time. A command with a recently seen request ID is not applied
// again; it gets its earlier result.
func (s *State) Apply(c Command, index uint64, at time.Time) (*State, Result) {
	if index <= s.appliedIndex {
		return s, Result{Index: s.appliedIndex, Code: Invalid, Reason: "Raft log index has already been applied"}
	}
	d := draftState{State: *s, actor: c.Actor}
	d.appliedIndex = index
	d.commandTimestampMillis = at.UnixMilli()
	d.lastLogTimestampMillis = max(s.lastLogTimestampMillis, d.commandTimestampMillis)
	d.expireResults()
	unchanged := d.State
	if old, ok := s.CachedResult(c.RequestID); ok {
		return &unchanged, old
	}
	result := Result{Index: index}
	if c.Change != nil { // a nil Change is a skippable command from a newer weir version, and is skipped
		if r := c.Change.apply(&d); r != nil {
			d.State = unchanged
			result.Code = r.code
			result.Reason = r.reason
		}
	}
	d.cacheResult(c.RequestID, result)
	next := d.State
	return &next, result
}

// draftState is the next state while a command is being applied.
type draftState struct {
	State
	actor                  string
	commandTimestampMillis int64 // the leader's timestamp of the command
}

// FormCluster sets the identity of a cluster. It is the cluster's first command.
type FormCluster struct {
	Name string `json:"name"`
	ID   string `json:"id"` // cluster ID: 32 hexadecimal digits
}

func (f *FormCluster) apply(d *draftState) *rejection {
	switch {
	case !isHexID(f.ID) || f.Name == "":
		return reject(Invalid, "cluster requires a name and an ID of 32 hexadecimal digits")
	case d.cluster.ID == f.ID && d.cluster.Name == f.Name:
		return nil
	case d.cluster.ID != "":
		return reject(AlreadyExists, "cluster is already formed with ID %s", d.cluster.ID)
	}
	d.cluster.Name = f.Name
	d.cluster.ID = f.ID
	return nil
}

// RaiseRecoveryEpoch is the change that raises Cluster.Epoch after a forced recovery from lost quorum. Nodes that
// missed the recovery are recognized by their lower epoch.
type RaiseRecoveryEpoch struct {
	To uint32 `json:"to"`
}

func (r *RaiseRecoveryEpoch) apply(d *draftState) *rejection {
	if r.To <= d.cluster.Epoch {
		return reject(Conflict, "cluster recovery epoch is already %d", d.cluster.Epoch)
	}
	d.cluster.Epoch = r.To
	return nil
}

// Batch is a list of changes that are applied atomically.
type Batch []Change

func (b *Batch) apply(d *draftState) *rejection {
	for i, c := range *b {
		if r := c.apply(d); r != nil {
			return reject(r.code, "change %d of %d: %s", i+1, len(*b), r.reason)
		}
	}
	return nil
}

// isHexID reports whether text is 16 bytes in hexadecimal.
func isHexID(text string) bool {
	return len(text) == 32 && strings.Trim(text, "0123456789abcdef") == ""
}

// MaxClockSkew is how far the Raft log's latest timestamp must be ahead of the leader's clock for ResetLogTime to be
// accepted.
const MaxClockSkew = 5 * time.Minute

// ResetLogTime moves State.LogTime back to the leader's current time, after a wrong clock has advanced it. Timestamps
// in the state that lie after that time are set to it.
type ResetLogTime struct{}

func (*ResetLogTime) apply(d *draftState) *rejection {
	if d.lastLogTimestampMillis-d.commandTimestampMillis < MaxClockSkew.Milliseconds() {
		return reject(Conflict, "Raft log time is not ahead of the leader's clock; no reset needed")
	}
	d.lastLogTimestampMillis = d.commandTimestampMillis
	for kind, ring := range d.keyRings {
		ring = slices.Clone(ring)
		for i := range ring {
			ring[i].Since = min(ring[i].Since, d.lastLogTimestampMillis)
		}
		d.keyRings[kind] = ring
	}
	var list []cachedResult
	for _, old := range d.recentResults.resultByLogIndex.All() {
		next := *old
		next.At = min(next.At, d.lastLogTimestampMillis)
		list = append(list, next)
	}
	d.recentResults, _ = newResultCache(list)
	return nil
}
