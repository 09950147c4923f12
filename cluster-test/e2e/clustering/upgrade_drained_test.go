package clustering

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/internal/tick"
)

// TestDrainedNodeIsNeverReadyInAnUpgrade probes on new connections, which reach the new process as soon as it accepts.
func TestDrainedNodeIsNeverReadyInAnUpgrade(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	n := c.Nodes[2]
	probeAddr := loopback.FreeAddr(t)
	n.Servers = fmt.Sprintf(" server { listen %s; location / { ready; } }", probeAddr)
	c.StartWithApps("")
	n.CLI("node", "drain", "--timeout", "1s")
	awaitDraining(c, true)

	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: harness.Timeout}
	ctx, cancel := context.WithCancel(t.Context())
	var probes sync.WaitGroup
	defer probes.Wait()
	defer cancel()
	probes.Go(func() {
		for tick.Sleep(ctx, 5*time.Millisecond) {
			response, err := client.Get("http://" + probeAddr.String())
			if err != nil {
				t.Error(err)
				return
			}
			response.Body.Close()
			if response.StatusCode != http.StatusServiceUnavailable {
				t.Errorf("a probe of the drained node has got %s", response.Status)
				return
			}
		}
	})
	n.Upgrade()
	awaitDraining(c, true)
}
