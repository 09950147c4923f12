package cluster

// Replica describes a node that gets its routes from Kubernetes, and therefore serves whether or not the cluster admits it.
type Replica interface {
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
