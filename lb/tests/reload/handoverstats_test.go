package reload

import (
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// topRequests returns the requests of b's top clients.
func topRequests(b *lbtest.Balancer) (n uint64) {
	for _, row := range b.TopClientsAndPaths() {
		if row.Client != "" {
			n += row.Requests
		}
	}
	return n
}

// The new process can fail at any moment, so the old one must never depend on getting its statistics back.
func TestTopClientsSurviveRollback(t *testing.T) {
	t.Parallel()
	const conf = `events {} http { server { listen 127.0.0.1:8080; return 204; } }`
	request := func(b *lbtest.Balancer) {
		before := topRequests(b)
		b.Get(fixture.Addr, "/")
		lbtest.Await(t, func() bool { return topRequests(b) > before }, func() string { return "the request is not counted" })
	}
	expect := func(when string, b *lbtest.Balancer, want uint64) {
		t.Helper()
		if got := topRequests(b); got != want {
			t.Errorf("%s: got %d requests of top clients, want %d", when, got, want)
		}
	}
	old := lbtest.Start(t, conf)
	upgrade := func() *lbtest.Balancer {
		b := lbtest.Start(t, conf)
		if err := b.LoadUpgradeState(savedState(t, old)); err != nil {
			t.Fatal(err)
		}
		return b
	}

	request(old)
	failing := upgrade()
	request(old)
	failing.ImportStats(old.ExportStats(false), true)
	request(failing)
	expect("in the new process", failing, 3)

	request(old)
	old.ExportStats(false) // this report does not arrive
	expect("if the new process crashes", old, 3)
	old.ImportStats(failing.ExportStats(false), false)
	expect("after the rollback", old, 4)
	expect("after another upgrade", upgrade(), 4)
}
