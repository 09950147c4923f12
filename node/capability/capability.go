// Package capability defines what a node can do. A node that is alive may still be impaired: its disk is full, its Raft port
// is blocked, it cannot load the current configuration, or it has not joined yet. Each node reports its capabilities in gossip
// (node/cluster/capabilities.go), and code that selects or waits for nodes names the ones that it needs.
package capability

import (
	"encoding/json"
	"slices"
)

// Set is a set of capabilities. A node that is not alive has none.
type Set uint8

// The capabilities. Their values are part of the gossip metadata.
const (
	// Member means that the node has joined the cluster and is not rejected by it.
	Member Set = 1 << iota
	// FollowsLog means that the node has the cluster's current state and can propose changes.
	FollowsLog
	// CanStore means that the node's Raft is running and has enough disk space.
	CanStore
	// RunsCurrentVersion means that the node runs the version of the shared configuration that is assigned to it, or is about
	// to activate it. A node without a shared configuration always has this capability.
	RunsCurrentVersion
	// ServesClients means that the node reports ready: its ports are open, and it neither drains nor has given up its traffic.
	ServesClients
)

const (
	// Current is what a node needs to act for the cluster.
	Current = Member | FollowsLog | RunsCurrentVersion
	// All is what a healthy node has.
	All = Current | CanStore | ServesClients
)

type description struct {
	capability Set
	name       string
	ifMissing  string
}

// descriptions is ordered so that a cause comes before its consequences.
var descriptions = []description{
	{Member, "member", "is not a member of the cluster"},
	{CanStore, "can_store", "cannot store the Raft log"},
	{FollowsLog, "follows_log", "does not follow the Raft log"},
	{RunsCurrentVersion, "runs_current_version", "does not run the current version of the shared configuration"},
	{ServesClients, "serves_clients", "is not ready for clients"},
}

// Has reports whether s includes all of need.
func (s Set) Has(need Set) bool { return s&need == need }

// Lacks returns why a node with s does not have need, as a phrase that follows the node's name, or "" if it does.
func (s Set) Lacks(need Set) string {
	if s == 0 && need != 0 {
		return "is unreachable or has not joined the cluster"
	}
	for _, d := range descriptions {
		if need.Has(d.capability) && !s.Has(d.capability) {
			return d.ifMissing
		}
	}
	return ""
}

// Names returns the names of the capabilities in s.
func (s Set) Names() []string {
	names := []string{}
	for _, d := range descriptions {
		if s.Has(d.capability) {
			names = append(names, d.name)
		}
	}
	return names
}

// MarshalJSON encodes s as the list of its names.
func (s Set) MarshalJSON() ([]byte, error) { return json.Marshal(s.Names()) }

// UnmarshalJSON decodes a list of names. It ignores those that only a newer version knows.
func (s *Set) UnmarshalJSON(text []byte) error {
	var names []string
	if err := json.Unmarshal(text, &names); err != nil {
		return err
	}
	*s = 0
	for _, d := range descriptions {
		if slices.Contains(names, d.name) {
			*s |= d.capability
		}
	}
	return nil
}

// Prefer returns the nodes that have need. If none has, it returns them all, so that a fault that all nodes share does not stop
// the work.
func Prefer[N any](nodes []N, need Set, capabilitiesOf func(N) Set) []N {
	capable := slices.DeleteFunc(slices.Clone(nodes), func(n N) bool { return !capabilitiesOf(n).Has(need) })
	if len(capable) == 0 {
		return nodes
	}
	return capable
}
