package lb

// ShedIdleConns simulates running out of descriptors, which a parallel test cannot cause.
func (b *Balancer) ShedIdleConns() bool { return b.shedIdleConns() }
