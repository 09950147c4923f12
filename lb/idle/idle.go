// Package idle defines when an upstream server is idle.
//
// A server is idle for time T if no node has a request, WebSocket or stream session on it, and none has had one for T. That includes
// the old processes of an upgrade, and excludes health checks. A node or process that may still serve but does not answer makes the
// result unknown. An upstream is idle if all its servers are, including those that have been removed from it.
//
// Each process measures durations on its own monotonic clock, so the nodes' clocks need not agree.
package idle

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// MaxDuration is the longest time for which a caller may require a server to be idle.
const MaxDuration = 24 * time.Hour

// Status says how a server or an upstream is used, by one process or by all.
type Status struct {
	// InFlight is the number of requests, WebSockets and stream sessions.
	InFlight int `json:"in_flight"`
	// IdleMS is the time for which it is known to have been unused. It is 0 while it is in use.
	IdleMS int64 `json:"idle_ms"`
	// Unknown describes each node or process whose use is not known, such as "node lb2 is unreachable".
	Unknown []string `json:"unknown,omitempty"`
}

// Merge returns the status of the processes or servers of s and o together.
func (s Status) Merge(o Status) Status {
	unknown := slices.Concat(s.Unknown, o.Unknown)
	slices.Sort(unknown)
	return Status{InFlight: s.InFlight + o.InFlight, IdleMS: min(s.IdleMS, o.IdleMS), Unknown: slices.Compact(unknown)}
}

// IsIdleFor reports whether it is certain that there has been no use for d.
func (s Status) IsIdleFor(d time.Duration) bool {
	return len(s.Unknown) == 0 && s.InFlight == 0 && s.IdleMS >= d.Milliseconds()
}

// Remaining says why IsIdleFor(d) is false. It returns "" if that is true.
func (s Status) Remaining(d time.Duration) string {
	var parts []string
	switch {
	case s.InFlight == 1:
		parts = append(parts, "1 request or connection is in flight")
	case s.InFlight > 1:
		parts = append(parts, fmt.Sprintf("%d requests or connections are in flight", s.InFlight))
	case len(s.Unknown) == 0 && !s.IsIdleFor(d):
		idleFor := time.Duration(s.IdleMS) * time.Millisecond
		parts = append(parts, fmt.Sprintf("unused for %v of the required %v", idleFor.Truncate(time.Second), d))
	}
	if len(s.Unknown) > 0 {
		parts = append(parts, "its use is unknown, because "+strings.Join(s.Unknown, ", and "))
	}
	if nodes := s.unknownNodes(); len(nodes) > 0 {
		parts = append(parts, "to go on regardless, add --ignore-node "+strings.Join(nodes, " --ignore-node "))
	}
	return strings.Join(parts, "; ")
}

// Ignoring returns s without the parts of Unknown that are about the named nodes. The use that they do report still counts.
func (s Status) Ignoring(nodes []string) Status {
	s.Unknown = slices.DeleteFunc(slices.Clone(s.Unknown), func(text string) bool { return slices.Contains(nodes, nodeOf(text)) })
	return s
}

func (s Status) unknownNodes() (nodes []string) {
	for _, text := range s.Unknown {
		if node := nodeOf(text); node != "" && !slices.Contains(nodes, node) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// nodeOf returns the node that an element of Status.Unknown is about, or "". All versions begin it with "node NAME ".
func nodeOf(unknown string) string {
	rest, isAboutNode := strings.CutPrefix(unknown, "node ")
	if !isAboutNode {
		return ""
	}
	name, _, _ := strings.Cut(rest, " ")
	return name
}
