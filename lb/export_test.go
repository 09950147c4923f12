package lb

// Relieve does what running out of descriptors would, which a test cannot bring about beside others.
func (b *Balancer) Relieve() bool { return b.relieve() }
