package clustering

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
)

// Limits on write latency when the leader is killed and when it transfers leadership.
const (
	killedGoal   = 3200 * time.Millisecond
	killedBound  = killedGoal * 3 / 2 // a write must wait this long before it reports no quorum
	transferGoal = 250 * time.Millisecond
)

// weightWriters is a set of API clients, one per node, that continuously change a server's weight. A write with an
// unknown outcome is retried with the same request ID.
type weightWriters struct {
	stop    chan struct{}
	all     sync.WaitGroup
	retries atomic.Int64

	mu      sync.Mutex
	longest time.Duration
	failed  []error
}

// writerServer returns the server whose weight writer i changes.
func writerServer(i int) string { return fmt.Sprintf("10.9.0.%d:80", i) }

func startWeightWriters(c *harness.Cluster, nodes []*harness.Node) *weightWriters {
	w := &weightWriters{stop: make(chan struct{})}
	for i, n := range nodes {
		w.all.Go(func() {
			for weight := 0; ; weight = (weight + 1) % 9 {
				select {
				case <-w.stop:
					return
				case <-time.After(5 * time.Millisecond): // leave CPU time for the nodes
				}
				startedAt := time.Now()
				w.record(startedAt, w.write(c.T.Context(), n, writerServer(i), weight+1))
			}
		})
	}
	return w
}

// write sets a server's weight. It retries if the node times out waiting for a leader; the total time counts.
func (w *weightWriters) write(ctx context.Context, n *harness.Node, server string, weight int) error {
	ctx, cancel := context.WithTimeout(ctx, harness.Timeout)
	defer cancel()
	client := n.Client()
	client.RequestID = admin.NewRequestID()
	for startedAt := time.Now(); ; {
		_, err := client.EditServer(ctx, "app", server, servers.ServerEdit{Parameters: servers.Parameters{Weight: &weight}})
		var apiErr *admin.Error
		switch {
		case ctx.Err() != nil || !errors.As(err, &apiErr):
			return err
		case apiErr.Code == admin.OutcomeUnknown:
			w.retries.Add(1)
		case apiErr.Code != admin.NoQuorum || time.Since(startedAt) < killedBound:
			return err
		}
	}
}

func (w *weightWriters) record(startedAt time.Time, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.longest = max(w.longest, time.Since(startedAt))
	if err != nil {
		w.failed = append(w.failed, err)
	}
}

// finish stops the writers and returns the latency of the slowest write.
func (w *weightWriters) finish(t *testing.T) time.Duration {
	t.Helper()
	close(w.stop)
	w.all.Wait()
	if len(w.failed) > 0 {
		t.Errorf("%d writes failed; the first: %v", len(w.failed), w.failed[0])
	}
	return w.longest
}

// startWriterCluster starts three nodes with one server per writer.
func startWriterCluster(t *testing.T) *harness.Cluster {
	t.Helper()
	c := harness.NewCluster(t, 3)
	c.WriteConf(fmt.Sprintf("upstream app { zone app 1m; server %s; server %s; server %s; }", writerServer(0), writerServer(1), writerServer(2)))
	c.Start()
	return c
}

// killLeaderDuringWrites kills the leader during writes on the other nodes, then restarts it.
func killLeaderDuringWrites(c *harness.Cluster) (longest time.Duration, again int64) {
	c.T.Helper()
	leader := c.Leader()
	w := startWeightWriters(c, slices.DeleteFunc(c.Running(), func(n *harness.Node) bool { return n == leader }))
	<-time.After(100 * time.Millisecond)
	leader.Kill()
	<-time.After(killedGoal + 500*time.Millisecond)
	longest = w.finish(c.T)
	leader.Start()
	c.AwaitFormed()
	return longest, w.retries.Load()
}

// transferLeaderDuringWrites transfers leadership during writes on all nodes.
func transferLeaderDuringWrites(c *harness.Cluster) time.Duration {
	c.T.Helper()
	w := startWeightWriters(c, c.Nodes)
	<-time.After(100 * time.Millisecond)
	c.Await("another leader", func() error {
		_, err := c.Nodes[0].Client().TransferLeadership(c.T.Context())
		return err
	})
	<-time.After(100 * time.Millisecond)
	return w.finish(c.T)
}

// TestMeasureWritesDuringLeaderKill measures write latency over many leader kills.
func TestMeasureWritesDuringLeaderKill(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	const deaths = 40
	c := startWriterCluster(t)
	var killed measured.Durations
	var again int64
	for range deaths {
		longest, n := killLeaderDuringWrites(c)
		killed = append(killed, longest)
		again = again + n
	}
	killed.CheckTailLatency(t, "slowest write after the leader was killed", killedGoal)
	measured.Record(t, "slowest write on the two followers when the leader is killed", deaths,
		fmt.Sprintf("%s; no error, %d writes with unknown outcome retried", killed, again))
}

// TestMeasureWritesDuringLeaderTransfer measures write latency over many leadership transfers. An equal number of
// control trials shows the disk's contribution.
func TestMeasureWritesDuringLeaderTransfer(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	const transfers = 100
	c := startWriterCluster(t)
	var over, still measured.Durations
	for range transfers {
		w := startWeightWriters(c, c.Nodes)
		<-time.After(200 * time.Millisecond)
		still = append(still, w.finish(t))
		over = append(over, transferLeaderDuringWrites(c))
	}
	over.CheckTailLatency(t, "slowest write during a leadership transfer", transferGoal)
	measured.Record(t, "slowest write on three nodes during a leadership transfer", transfers,
		fmt.Sprintf("%s; no error; without a transfer: %s", over, still))
}
