package upstream

import "testing"

func TestDegradedUpstreamsFollowEveryChange(t *testing.T) {
	t.Parallel()
	var table Table
	cfg := Config{Key: "u", Servers: servers(2)}
	u := commit(t, &table, cfg)
	setHealth := func(status HealthStatus) { u.SetHealth(HealthUpdate{u.Pool().Peers()[0].PeerID(), status}) }
	var failed *Peer
	var saved SavedUpstream
	for _, step := range []struct {
		name       string
		change     func()
		isDegraded bool
	}{
		{"start", func() {}, false},
		{"failed health check", func() { setHealth(HealthUnhealthy) }, true},
		{"no change", func() {}, true},
		{"passed health check", func() { setHealth(HealthUsable) }, false},
		{"max_fails", func() {
			var a PickArgs
			failed, _ = u.Pool().Pick(&a)
			u.Pool().Release(&a, AttemptOutcome{Failed: true})
			saved = u.Save(1)
		}, true},
		{"recovery", func() { u.ReenablePeer(failed) }, false},
		{"failures of the old process", func() { u.Load(saved, 1) }, true},
		{"second recovery", func() { u.ReenablePeer(failed) }, false},
		{"unresolved name", func() {
			cfg.Servers = append(servers(2), Server{Name: "app", DNSQuery: appQuery, ServerParams: cfg.Servers[0].ServerParams})
			commit(t, &table, cfg)
		}, true},
		{"removal", func() { commit(t, &table, Config{Key: "other", Servers: servers(1)}) }, false},
	} {
		step.change()
		if got := len(table.DegradedUpstreams()) > 0; got != step.isDegraded {
			t.Errorf("%s: degraded is %t", step.name, got)
		}
		if listed := table.possiblyDegraded.Items(); !step.isDegraded && len(listed) > 0 {
			t.Errorf("%s: %d healthy upstreams will be visited again", step.name, len(listed))
		}
	}
}

func TestCountersAreAllocatedAtFirstPick(t *testing.T) {
	t.Parallel()
	u := commit(t, new(Table), Config{Key: "u", Servers: servers(2)})
	p := u.Pool()
	p.Status(0)
	p.ResetStatistics()
	u.Load(u.Save(1), 1)
	if p.WasUsed() || p.Peers()[0].record.counters != nil {
		t.Error("an upstream without traffic has counters")
	}
	pickRelease(p, new(PickArgs), 0)
	next := commit(t, new(Table), Config{Key: "u", Servers: servers(2)})
	next.Load(u.Save(1), 1)
	p.ResetStatistics()
	if !p.WasUsed() || !next.Pool().WasUsed() || next.Pool().Totals().Requests != 1 {
		t.Error("a reset or an upgrade has hidden the traffic")
	}
}
