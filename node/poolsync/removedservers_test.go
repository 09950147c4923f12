package poolsync

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/lb/lbtest"
)

// A node that starts after a removal may become the primary resolver. If the list were not stored by then, it would store its own.
func TestRemovedServerIsStoredWithoutDelay(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, `events {} http { resolver 127.0.0.1:9;
		upstream app { zone app 64k; server app.example resolve; sticky cookie srv path=/; drain_removed 1h; } }`)
	realTime := time.Now()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(realTime)) // the balancer expires removed servers in real time
		pools, _ := newServiceWithEndpoints(t, 0)
		pools.balancer = b.Balancer
		watch := &queryWatch{query: b.DNSQueries()[0], role: roleUseLocalResult}
		q := dnsQueryOf(watch.query)
		go pools.saveRemovedServers(t.Context())
		for _, answer := range []string{"12", "1"} {
			watch.localResult.Records = digitRecords(q, answer)
			pools.applyRecords(watch)
			synctest.Wait()
		}
		stored, _, err := removedServersDocumentOf(q).Read(pools.endpoints.documents)
		if len(stored.Servers) != 1 {
			t.Errorf("stored %v (%v), want the balancer's %v", stored.Servers, err, b.RemovedServers(q.Upstream, q.Question))
		}
	})
}
