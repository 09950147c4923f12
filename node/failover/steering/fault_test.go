package steering

import (
	"encoding/json"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/node/failover/netif"
)

func clientRange(count int) (clients []netip.Addr) {
	for i := range count {
		clients = append(clients, netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}))
	}
	return clients
}

func TestOnlyStallsThatSpareHolderAreFault(t *testing.T) {
	t.Parallel()
	one := clientRange(1)
	for name, c := range map[string]struct {
		stalled []netip.Addr
		holder  comparisonResponse
		isFault bool
	}{
		"busy site": {stalled: clientRange(50), holder: comparisonResponse{Completed: 50, Stalled: new(2)}, isFault: true},
		"one client that tries again": {
			stalled: slices.Repeat(one, 4),
			holder:  comparisonResponse{Completed: 3, KnownClients: one, Stalled: new(0)},
			isFault: true,
		},
		"flood":                      {stalled: clientRange(200), holder: comparisonResponse{Completed: 12, Stalled: new(180)}},
		"flood of this node's share": {stalled: clientRange(200), holder: comparisonResponse{Completed: 5, Stalled: new(0)}},
		"scans of a quiet site":      {stalled: clientRange(6), holder: comparisonResponse{Completed: 20, Stalled: new(0)}},
		"bad link": {
			stalled: slices.Repeat(one, 5),
			holder:  comparisonResponse{Completed: 3, KnownClients: one, Stalled: new(2)},
		},
		"no client reaches any node": {stalled: clientRange(50), holder: comparisonResponse{Stalled: new(0)}},
		"holder has just begun":      {stalled: clientRange(50), holder: comparisonResponse{Completed: 50}},
	} {
		if got := showsFault(c.stalled, &c.holder); got != c.isFault {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestHalfOpenLogTellsStallsFromShortWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		flow := func(i int) netif.Flow {
			return netif.Flow{Client: netip.AddrPortFrom(clientRange(3)[i], 2000), Port: 80}
		}
		var log halfOpenLog
		for _, flows := range [][]netif.Flow{{flow(0), flow(1)}, {flow(0)}, {flow(0), flow(2)}} {
			time.Sleep(comparisonInterval)
			log.add(flows)
		}
		if got := log.numStalled(); got != 1 {
			t.Errorf("%d handshakes have stalled, want 1", got)
		}
		if got := distinct(log.clients(time.Time{}, stallTime)); !slices.Equal(got, clientRange(2)) {
			t.Errorf("the older handshakes are those of %v", got)
		}
	})
}

func TestSilenceOfOneClientClosesNothing(t *testing.T) {
	t.Parallel()
	group := ackGroup{port: 80, isRouted: true}
	hasWorked := &keeping{ackedGroups: map[ackGroup]bool{group: true}}
	for name, c := range map[string]struct {
		kept    *keeping
		clients int
		holder  comparisonResponse
		closes  bool
	}{
		"one client": {kept: hasWorked, clients: 1, holder: comparisonResponse{Completed: 100}},
		"it reaches the holder": {
			kept:    hasWorked,
			clients: 1,
			holder:  comparisonResponse{Completed: 1, KnownClients: clientRange(1)},
			closes:  true,
		},
		"many clients":                {kept: hasWorked, clients: 10, holder: comparisonResponse{Completed: 100}, closes: true},
		"no client reaches any node":  {kept: hasWorked, clients: 10},
		"no answer since the move":    {kept: &keeping{}, clients: 1, closes: true},
		"the node has lost its route": {kept: &keeping{HadRoute: true, ackedGroups: hasWorked.ackedGroups}, clients: 1, closes: true},
	} {
		a := &address{kept: c.kept, acks: ackCheck{holder: c.holder}}
		if cause := a.blameFor(group, clientRange(c.clients)); (cause != "") != c.closes {
			t.Errorf("%s: the cause is %q", name, cause)
		}
	}
}

// FuzzComparison checks that no response convicts a node whose handshakes have not stalled.
func FuzzComparison(f *testing.F) {
	seed, _ := json.Marshal(comparisonResponse{Completed: 20, KnownClients: clientRange(2), Stalled: new(0)})
	f.Add(seed)
	f.Fuzz(func(t *testing.T, text []byte) {
		var response comparisonResponse
		if json.Unmarshal(text, &response) == nil && showsFault(clientRange(minKnownStalls-1), &response) {
			t.Errorf("%s shows a fault", text)
		}
	})
}
