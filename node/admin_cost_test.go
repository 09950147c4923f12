package node

import (
	"fmt"
	"math"
	"runtime"
	"strings"
	"testing"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
)

// Each open dashboard polls a page of servers, and a snapshot of a server blocks the requests to its upstream. The test is not parallel,
// because it counts the allocations of the process.
func TestPageOfServersSnapshotsOnlyThatPage(t *testing.T) {
	const numServers = 10000
	const maxBytesPerServer = 350 // less than one snapshot
	var lines strings.Builder
	lines.WriteString("server 127.8.50.9:9 weight=7;\n") // has the ID of a server on the page
	for i := range numServers {
		fmt.Fprintf(&lines, "server 127.8.%d.%d:9;\n", i/100, i%100)
	}
	m := newRealMachine(t)
	m.startNode(t, 1, fmt.Sprintf("data %[1]s/data1; pid %[1]s/pid; events {} http { access_log off; upstream app { %[2]s } }", m.dir, &lines))

	least := uint64(math.MaxUint64) // the node's periodic work also allocates
	for range 5 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		page, err := servers.SearchEndpoint.Call(t.Context(), m.client(1), admin.Params{"offset": "5001", "limit": "10"})
		runtime.ReadMemStats(&after)
		if err != nil || len(page.Servers) != 10 {
			t.Fatalf("got %d servers and error %v, want 10", len(page.Servers), err)
		}
		if last := page.Servers[9]; last.Server != "127.8.50.9:9" || last.Weight != 1 || len(last.Counters) != 1 {
			t.Fatalf("the last server is %s, with the weight %d and the counters %v", last.Server, last.Weight, last.Counters)
		}
		least = min(least, after.TotalAlloc-before.TotalAlloc)
	}
	if got := least / numServers; got > maxBytesPerServer {
		t.Errorf("a page allocates %d bytes for each server of the upstream, want at most %d", got, maxBytesPerServer)
	}
}
