package upstream

import (
	"bytes"
	"encoding/gob"
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/outcome"
)

// The old process keeps serving and counting while its saved state is being written.
func TestSavedIsIndependentSnapshot(t *testing.T) {
	t.Parallel()
	u := &Upstream{}
	u.activePool.Store(mustPool(t, Config{Servers: servers(1)}, nil))
	answer := func(status int) {
		a := PickArgs{}
		if _, err := u.Pool().Pick(&a); err != nil {
			t.Fatal(err)
		}
		u.Pool().Release(&a, AttemptOutcome{Status: status})
	}
	const last = 206
	for status := 200; status <= last; status++ {
		answer(status)
	}
	saved := u.Save(0)
	answer(last)
	if n := saved.Peers[0].Counters.Responses.byStatus()[last]; n != 1 {
		t.Errorf("saved %d responses with status %d, want 1", n, last)
	}
}

// COMPAT(0.3.0): that release has these counters.
func TestCountersPassThroughUpgradeWithLastRelease(t *testing.T) {
	t.Parallel()
	type oldCounters struct {
		Requests  uint64
		Responses responseCounts
		Latencies [15]uint64
		Latency   time.Duration
	}
	convert := func(from, to any) {
		var buf bytes.Buffer
		if err := errors.Join(gob.NewEncoder(&buf).Encode(from), gob.NewDecoder(&buf).Decode(to)); err != nil {
			t.Fatal(err)
		}
	}
	newUpstream := func() *Upstream {
		u := &Upstream{table: new(Table)}
		u.activePool.Store(mustPool(t, Config{Servers: servers(1)}, nil))
		return u
	}
	before := newUpstream()
	var a PickArgs
	if _, err := before.Pool().Pick(&a); err != nil {
		t.Fatal(err)
	}
	before.Pool().Release(&a, AttemptOutcome{Status: 500, Kind: outcome.Failed, ResponseTime: 7 * time.Millisecond})
	saved := before.Save(0)
	var old oldCounters
	convert(saved.Peers[0].Counters, &old)
	saved.Peers[0].Counters = peerCounters{}
	convert(old, &saved.Peers[0].Counters)
	after := newUpstream()
	after.Load(saved, 0)
	if got, want := after.Pool().OutcomesByAddr(), before.Pool().OutcomesByAddr(); !maps.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
