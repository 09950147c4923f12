package cluster

import "github.com/weir-lb/weir/node/capability"

// Replica describes a node that gets its routes from Kubernetes, and therefore serves whether or not the cluster admits it.
type Replica interface {
	// HasRoutes reports whether the node has loaded its first routes. Until then it can take nobody's traffic.
	HasRoutes() bool
	// OutdatedCause returns why the node has the fault capability.Outdated, or "".
	OutdatedCause() string
	// IsOrchestrated reports whether BootstrapBlocker replaces the usual signs that a cluster may exist.
	IsOrchestrated() bool
	// BootstrapBlocker returns why the node must not bootstrap a cluster now, or "".
	BootstrapBlocker() string
}

// SetReplica makes this node a Replica. It must be called before Open.
func (c *Cluster) SetReplica(r Replica) { c.replica = r }

// IsReplica reports whether SetReplica was called.
func (c *Cluster) IsReplica() bool { return c.replica != nil }

func (c *Cluster) isOrchestrated() bool { return c.IsReplica() && c.replica.IsOrchestrated() }

func (c *Cluster) outdatedCause() string {
	if !c.IsReplica() {
		return ""
	}
	return c.replica.OutdatedCause()
}

// needlessForRouting returns the capabilities whose absence moves no traffic. Becoming a member takes a quorum.
func (c *Cluster) needlessForRouting() capability.Set {
	if c.IsReplica() {
		return capability.Member
	}
	return 0
}
