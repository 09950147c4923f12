package lb

// Readiness says whether a node should receive traffic, and if not, why.
type Readiness int32

// Readiness values.
const (
	Ready            Readiness = iota
	Starting                   // waiting for the startup sync with other nodes
	RefusedByCluster           // the cluster has rejected this node
	Draining
	OutOfSync       // the node cannot follow the cluster's decisions, and other nodes can take its traffic
	NoClientLink    // clients cannot reach the node, but can reach others
	CannotAccept    // the node cannot accept connections, and others have room
	MissesUpstream  // another node reaches more upstreams
	Flapping        // the node has recovered, but has failed repeatedly
	FailsLocalCheck // a local check fails, and those of another node pass
)

// String returns the text that a `ready` location responds with.
func (r Readiness) String() string {
	switch r {
	case Starting:
		return "starting"
	case RefusedByCluster:
		return "refused by the cluster"
	case Draining:
		return "draining"
	case OutOfSync:
		return "out of sync with the cluster"
	case NoClientLink:
		return "unreachable for clients"
	case CannotAccept:
		return "unable to accept connections"
	case MissesUpstream:
		return "unable to reach an upstream"
	case Flapping:
		return "waiting after repeated failures"
	case FailsLocalCheck:
		return "failing a local check"
	}
	return "ready"
}

// Readiness returns the node's current readiness.
func (b *Balancer) Readiness() Readiness {
	if source := b.readinessSource.Load(); source != nil {
		return (*source)()
	}
	if b.httpServer.Draining() {
		return Draining
	}
	return Readiness(b.readiness.Load())
}

// FollowReadiness makes Readiness return the result of source, which must be fast. The balancer's own methods then no longer affect it.
func (b *Balancer) FollowReadiness(source func() Readiness) { b.readinessSource.Store(&source) }

// SetReadiness sets the value that Readiness returns without FollowReadiness. It does not open or close any port.
func (b *Balancer) SetReadiness(r Readiness) { b.readiness.Store(int32(r)) }

func (b *Balancer) setReadyIf(current Readiness) {
	b.readiness.CompareAndSwap(int32(current), int32(Ready))
}

// SetDraining steers clients to other nodes: `ready` reports draining and each connection closes after its next
// response. New clients are still served. SetDraining(false) undoes this, but keeps any other reason not to be ready.
func (b *Balancer) SetDraining(on bool) {
	if !on {
		b.setReadyIf(Draining)
	}
	b.httpServer.SetDraining(on)
}

// DelayListen keeps the client ports closed, even across reloads, until Listen is called. Call it before the first
// configuration starts.
func (b *Balancer) DelayListen() {
	b.SetReadiness(Starting)
	b.sockets.DelayListen()
}

// Listen opens the ports that DelayListen kept closed. A node that was starting or refused becomes ready.
func (b *Balancer) Listen() error {
	return b.ListenThen(func() {
		b.setReadyIf(Starting)
		b.setReadyIf(RefusedByCluster)
	})
}

// ListenThen is like Listen, but leaves the readiness to becomeReady.
func (b *Balancer) ListenThen(becomeReady func()) error {
	// The ports listen first, because clients follow a successful probe at once. They accept last, because probes may be queued there.
	b.sockets.QueueConnections()
	becomeReady()
	return b.sockets.StartListening()
}
