package placement

import (
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
)

// Details is what a node says about itself when it is asked for an offer. Nodes exchange it as JSON.
type Details struct {
	NotReadyReason string             `json:"not_ready_reason,omitempty"`
	Flapping       bool               `json:"flapping,omitempty"`
	ReturnsAt      time.Time          `json:"returns_at,omitzero"`
	HasMajority    bool               `json:"has_majority"`
	HasBGP         bool               `json:"has_bgp,omitempty"`
	VirtualIPs     []VirtualIPDetails `json:"virtual_ips,omitempty"`
	Uses           []Use              `json:"uses,omitempty"`
	Findings       []Finding          `json:"findings,omitempty"`
	// FailingCheck is a local check that fails, with the cause. IsOutranked means that the node is about to give up its traffic.
	FailingCheck string `json:"failing_check,omitempty"`
	IsOutranked  bool   `json:"outranked,omitempty"`
}

// VirtualIPDetails describes a virtual IP in a node's configuration.
type VirtualIPDetails struct {
	Addr          netip.Addr `json:"address"`
	Cloud         bool       `json:"cloud,omitempty"`
	HasHook       bool       `json:"has_hook,omitempty"`
	HasGateway    bool       `json:"has_gateway,omitempty"`
	Problem       string     `json:"problem,omitempty"`
	HookProblem   string     `json:"hook_problem,omitempty"`
	AcquireReason string     `json:"acquire_reason,omitempty"`
	HoldsSince    time.Time  `json:"holds_since,omitzero"`
}

// VirtualIP returns the details of an address, if the node has a directive for it. d may be nil.
func (d *Details) VirtualIP(addr netip.Addr) (VirtualIPDetails, bool) {
	if d == nil {
		return VirtualIPDetails{}, false
	}
	i := slices.IndexFunc(d.VirtualIPs, func(ip VirtualIPDetails) bool { return ip.Addr == addr })
	if i < 0 {
		return VirtualIPDetails{}, false
	}
	return d.VirtualIPs[i], true
}

// Use says how much a node's clients have used an upstream in about an hour. Nodes exchange it as JSON.
type Use struct {
	Upstream config.UpstreamKey `json:"upstream"`
	Served   float64            `json:"served"`
	Total    float64            `json:"total"` // all requests of the node
	Required bool               `json:"required,omitempty"`
	// NeedsPrimaries means that a node with only the backup servers would serve the clients worse.
	NeedsPrimaries bool `json:"needs_primaries,omitempty"`
}

// Verdict says what it means that a node cannot reach an upstream.
type Verdict string

// The values of Verdict.
const (
	Blocks  Verdict = "blocks"  // clients use the upstream
	Minor   Verdict = "minor"   // they hardly do
	Unknown Verdict = "unknown" // the node cannot test it before it has the traffic
)

// Finding is an upstream that a node has not reached in a check. Nodes exchange it as JSON.
type Finding struct {
	Upstream config.UpstreamKey `json:"upstream"`
	Cause    string             `json:"cause"`
	Verdict  Verdict            `json:"verdict"`
}
