package readiness

import (
	"time"

	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/failover/placement"
)

// Facts is what a node knows about itself and the others. Each field has one component that reports it.
type Facts struct {
	// The lifecycle of the process.
	PortsListen bool
	Drained     bool
	Stopping    bool
	// RejoinsUntil is when a process that takes part in an upgrade has found the other nodes again. It revises nothing before.
	RejoinsUntil time.Time
	// StandsBackUntil is when addresses may move to this node again, after it has failed the check of a drain.
	StandsBackUntil time.Time

	Cluster    ClusterFacts
	Service    ServiceFacts
	Addresses  AddressFacts
	LocalCheck LocalCheckFacts
}

// ClusterFacts comes from Raft and gossip.
type ClusterFacts struct {
	IsWitness       bool
	Rejected        bool
	AwaitsAdmission bool
	Isolated        bool   // no node answers, but gossip has not declared them dead yet
	LacksRoutes     bool   // an Ingress controller has yet to load its routes
	Outdated        string // why it cannot follow the Kubernetes API server, or ""
	// HolderIsInOtherEpoch means that a forced recovery separates this node from a ready one that holds a virtual IP. That node could
	// not pass its connections on, and one of the two is about to lose its state.
	HolderIsInOtherEpoch bool
	// SettleTime is how long a difference must last before it moves traffic. When a fault hits all nodes, their reports arrive within it.
	SettleTime time.Duration

	Self   placement.Node   // its Faults are ignored, because they follow from the other facts
	Others []placement.Node // the live ones; may be omitted while this node has no fault
}

// ServiceFacts comes from the requests and the probes of upstreams. It has only faults that have lasted.
type ServiceFacts struct {
	CannotAccept   string // the cause, or ""
	IsFull         bool   // see capability.Full
	MissesUpstream string // an upstream that counts and that another node reaches, with the cause; or ""
	IsMinor        bool   // the missed upstreams must not take most nodes out
	IsInDoubt      bool   // an upstream that counts fails, perhaps for all nodes
	IsUntested     bool   // the node starts or returns from a drain, and has yet to probe the upstreams that clients use
	HasClients     bool
	Others         map[string]placement.Difference // by node ID
	Loss           Loss
}

// AddressFacts comes from the agent of the virtual IPs.
type AddressFacts struct {
	LinkProblem string // why clients cannot reach this node, although they reach another; or ""
	IsCutOff    bool   // another node has just been found to have taken an address while this one had no majority, or stalled
	// FailedAt and RepairedAt are when a single address last became unusable or usable. Only these moments count as faults, so that a
	// lasting one does not keep the other addresses away.
	FailedAt, RepairedAt time.Time
	RivalYields          bool // see vip.VIPState
}

// LocalCheckFacts comes from the programs of the local_check directives.
type LocalCheckFacts struct {
	IsAwaited bool   // the node is starting, and a check has no result yet
	Failure   string // a check that fails, with the cause; or ""
	// Period is the time between that check's results. Other nodes may notice the same failure, or its end, that much later.
	Period time.Duration
}

// ownFaults returns this node's faults, and the cause of the most serious.
func (f *Facts) ownFaults() (faults capability.Faults, cause string) {
	for _, fault := range []struct {
		bit   capability.Faults
		cause string
	}{
		{capability.MissesUpstream, f.Service.MissesUpstream},
		{capability.Outdated, f.Cluster.Outdated},
		{capability.FailsLocalCheck, f.LocalCheck.Failure},
		{capability.CannotAccept, f.Service.CannotAccept},
		{capability.NoClientLink, f.Addresses.LinkProblem},
	} {
		if fault.cause != "" {
			faults |= fault.bit
			cause = fault.cause
		}
	}
	if f.Service.IsFull {
		faults |= capability.Full
	}
	return faults, cause
}
