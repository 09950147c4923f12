package capability

// Faults is a set of conditions that keep a node from serving clients well, whatever it can do for the cluster.
type Faults uint8

// The faults. Their values are part of the gossip metadata.
const (
	// NoClientLink means that clients cannot reach the node, although they can reach another one.
	NoClientLink Faults = 1 << iota
	// CannotAccept means that the node cannot accept or open connections.
	CannotAccept
	// MissesUpstream means that the node reaches no server of an upstream that another node reaches.
	MissesUpstream
	// Flapping means that the node has recovered, and waits before it takes traffic because it has failed repeatedly.
	Flapping
	// Full means that the node's clients use nearly all of its descriptors, or recently did. Alone, it moves no traffic.
	Full
	// Outdated means that the node is an Ingress controller that cannot follow the Kubernetes API server, although another one can.
	Outdated
	// FailsLocalCheck means that a program of the node's local_check directives fails.
	FailsLocalCheck
)

// Reason returns why a node with f takes no traffic, as a phrase that follows the node's name, or "".
func (f Faults) Reason() string {
	switch {
	case f&NoClientLink != 0:
		return "is unreachable for clients"
	case f&CannotAccept != 0:
		return "is unable to accept connections"
	case f&FailsLocalCheck != 0:
		return "is failing a local check"
	case f&Outdated != 0:
		return "is cut off from the Kubernetes API server"
	case f&MissesUpstream != 0:
		return "is unable to reach an upstream"
	case f&Flapping != 0:
		return "is waiting after repeated failures"
	}
	return ""
}
