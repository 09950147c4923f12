package roll

import (
	"github.com/weir-lb/weir/node/feature/rolls/rollreport"
)

// Result says what a roll has done, whether or not it has succeeded. It names a dual-stack backend by its IPv4 address.
type Result struct {
	Restarted []string `json:"restarted"`
	Skipped   []string `json:"skipped"`   // they were down, or have left the upstream
	Remaining []string `json:"remaining"` // all others
	// AdminStates holds the admin state in which the roll has left servers of the named upstream that it has not restored, by address.
	AdminStates map[string]string `json:"admin_states"`

	Resumed  []string `json:"resumed,omitempty"`  // the part of Restarted that the last roll has restarted
	Failed   []string `json:"failed,omitempty"`   // a part of Remaining
	Reverted []string `json:"reverted,omitempty"` // another part of Remaining
	// Successors holds the new address of each server that has returned at another one.
	Successors map[string]string `json:"successors,omitempty"`
	// OtherAdminStates holds the same as AdminStates, for each other upstream.
	OtherAdminStates map[string]map[string]string `json:"other_admin_states,omitempty"`
	// StickyMisses counts the sticky requests that did not get their server during the roll, by cause. It is nil without sticky sessions.
	StickyMisses map[string]uint64 `json:"sticky_misses,omitzero"`
}

func (r *roller) result() Result {
	result := Result{
		Restarted:        []string{},
		Skipped:          []string{},
		Remaining:        []string{},
		AdminStates:      map[string]string{},
		Successors:       r.successors,
		OtherAdminStates: map[string]map[string]string{},
		StickyMisses:     r.misses.sum,
	}
	for _, u := range r.orderedUnits() {
		list := &result.Remaining
		switch u.phase {
		case rollreport.Restarted:
			list = &result.Restarted
		case rollreport.Skipped:
			list = &result.Skipped
		case rollreport.ServerFailed:
			result.Failed = append(result.Failed, u.servers...)
		case rollreport.Reverted:
			result.Reverted = append(result.Reverted, u.servers...)
		}
		*list = append(*list, u.servers...)
		if u.wasResumed {
			result.Resumed = append(result.Resumed, u.servers...)
		}
	}
	for t, state := range r.leftStates {
		if t.upstream == r.Upstream {
			result.AdminStates[t.address] = state
			continue
		}
		if result.OtherAdminStates[t.upstream] == nil {
			result.OtherAdminStates[t.upstream] = map[string]string{}
		}
		result.OtherAdminStates[t.upstream][t.address] = state
	}
	return result
}

// missCounter sums the growth of the nodes' counts of sticky misses.
type missCounter struct {
	latest map[missSource]map[string]uint64
	sum    map[string]uint64
}

type missSource struct{ upstream, node string }

func (c *missCounter) observe(v *snapshot) {
	if c.latest == nil {
		c.latest = map[missSource]map[string]uint64{}
	}
	for _, u := range v.upstreams {
		if !u.Sticky {
			continue
		}
		if c.sum == nil {
			c.sum = map[string]uint64{}
		}
		for node, counts := range u.NodeStickyMisses {
			source := missSource{upstream: u.Name, node: node}
			earlier, isKnown := c.latest[source]
			c.latest[source] = counts
			for cause, n := range counts {
				if n >= earlier[cause] { // otherwise the node has restarted, and all of n is new
					n -= earlier[cause]
				}
				if isKnown && n > 0 {
					c.sum[cause] += n
				}
			}
		}
	}
}
