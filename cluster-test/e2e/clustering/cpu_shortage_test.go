package clustering

import (
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/internal/tick"
)

// starve lets a node run only for a moment after each pause, until stop is called.
func starve(n *harness.Node, pause, moment time.Duration) (stop func()) {
	over := make(chan struct{})
	var throttling sync.WaitGroup
	throttling.Go(func() {
		for {
			n.Signal(syscall.SIGSTOP)
			select {
			case <-over:
				n.Signal(syscall.SIGCONT)
				return
			case <-time.After(pause):
			}
			n.Signal(syscall.SIGCONT)
			tick.Sleep(n.Cluster.T.Context(), moment)
		}
	})
	stop = sync.OnceFunc(func() {
		close(over)
		throttling.Wait()
	})
	n.Cluster.T.Cleanup(stop)
	return stop
}

func TestNodeShortOfCPUDoesNotReportOthers(t *testing.T) {
	testtier.Timed(t)
	c := harness.NewCluster(t, 3)
	c.StartWithApps("")
	c.AwaitHealthy()
	starved := c.Nodes[2]
	if starved == c.Leader() {
		starved = c.Nodes[1]
	}
	logged := len(starved.Log())

	stop := starve(starved, 450*time.Millisecond, 10*time.Millisecond)
	c.Await("the node to notice its shortage", func() error {
		if text, _ := starved.Status(); !strings.Contains(text, "node "+starved.Name+" is short of CPU time") {
			return fmt.Errorf("weir status shows:\n%s", text)
		}
		return nil
	})
	stop()

	// Its probes now fail. Without a confirmation, a suspicion lasts 5 seconds.
	stop = starve(starved, 950*time.Millisecond, time.Millisecond)
	tick.Sleep(t.Context(), 25*time.Second)
	stop()
	if log := starved.Log()[logged:]; strings.Contains(log, "unreachable") {
		t.Errorf("the node has reported others:\n%s", log)
	}
	c.AwaitHealthy()
}
