package lb

// ShedIdleConns simulates running out of descriptors, which a parallel test cannot cause.
func (b *Balancer) ShedIdleConns() bool { return b.shedIdleConns() }

// SetQUICBudget replaces the memory budget of QUIC connections, which a parallel test cannot lower through the process's limits.
func (b *Balancer) SetQUICBudget(bytes int64) { b.httpServer.Clients().SetQUICBudget(bytes) }
