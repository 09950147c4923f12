package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
)

// Limits on the time of a write while the leader changes.
const (
	leaderLossLimit     = 4800 * time.Millisecond // allows for a second election
	leaderTransferLimit = 250 * time.Millisecond
)

// startWithServerPerNode gives each node a server to change. No client uses them.
func startWithServerPerNode(c *nodetest.Cluster) {
	var lines string
	for _, n := range c.Nodes {
		lines += fmt.Sprintf("server %v:81; ", n.Addr)
	}
	c.Start("upstream app { zone app 64k; " + lines + "}")
}

// setOwnServerWeight repeats a write, with the same request ID, if its outcome is unknown or it has waited for a leader in vain.
func setOwnServerWeight(n *nodetest.Node, weight int) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	client := n.Client()
	client.RequestID = admin.NewRequestID()
	edit := servers.ServerEdit{Parameters: servers.Parameters{Weight: &weight}}
	for start := time.Now(); ; {
		_, err := client.EditServer(ctx, "app", fmt.Sprint(n.Addr, ":81"), edit)
		failure, ok := errors.AsType[*admin.Error](err)
		if !ok || ctx.Err() != nil {
			return err
		}
		hasWaited := failure.Code == admin.NoQuorum && time.Since(start) >= leaderLossLimit
		if failure.Code != admin.OutcomeUnknown && !hasWaited {
			return err
		}
	}
}

// slowestWriteDuring keeps writing through the nodes while event runs. No write may fail.
func slowestWriteDuring(c *nodetest.Cluster, nodes []*nodetest.Node, event func()) time.Duration {
	const pause = 5 * time.Millisecond
	slowest := make([]time.Duration, len(nodes))
	var writers sync.WaitGroup
	for i, n := range nodes {
		writers.Go(func() {
			for weight := 1; weight <= 8; weight++ {
				start := time.Now()
				if err := setOwnServerWeight(n, weight); err != nil {
					c.T.Errorf("a write through %s fails: %v", n, err)
					return
				}
				slowest[i] = max(slowest[i], time.Since(start))
				time.Sleep(pause)
			}
		})
	}
	time.Sleep(pause + rand.N(pause))
	event()
	writers.Wait()
	return slices.Max(slowest)
}

// The followers notice a killed process by its closed port, and a lost machine only by a timeout.
func TestWritesWaitForSuccessorOfLostLeader(t *testing.T) {
	t.Parallel()
	kill := func(n *nodetest.Node) (repair func()) {
		n.Kill()
		return n.Start
	}
	for name, lose := range map[string]func(*nodetest.Node) func(){"killed": kill, "unplugged": (*nodetest.Node).Unplug} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodetest.Run(t, 3, func(c *nodetest.Cluster) {
				startWithServerPerNode(c)
				var took []time.Duration
				for range 3 {
					leader := c.Leader()
					var repair func()
					took = append(took, slowestWriteDuring(c, c.Others(leader), func() { repair = lose(leader) }))
					repair()
					c.AwaitFormed()
					time.Sleep(5 * time.Second) // until it has caught up
				}
				slices.Sort(took)
				t.Log("the slowest writes took", took)
				if took[1] > leaderLossLimit { // elections are random, and have no upper bound
					c.T.Errorf("the median is %v, want at most %v", took[1], leaderLossLimit)
				}
			})
		})
	}
}

func TestWritesBarelyWaitForLeadershipTransfer(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		startWithServerPerNode(c)
		var took []time.Duration
		for range 5 {
			time.Sleep(time.Second)
			took = append(took, slowestWriteDuring(c, c.Nodes, func() {
				if _, err := c.Nodes[0].Client().TransferLeadership(c.T.Context()); err != nil {
					c.T.Error(err)
				}
			}))
		}
		slices.Sort(took)
		if took[2] > leaderTransferLimit {
			c.T.Errorf("the slowest writes took %v, want a median of at most %v", took, leaderTransferLimit)
		}
	})
}

func TestWriteThatFindsLeaderDiskHungSucceeds(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start("upstream app { zone app 64k; " + addServerLines(c, "a") + "}" + nodetest.ProxyToApp)
		time.Sleep(5 * time.Second) // until the nodes have made their own writes
		follower := c.Follower()
		repair := c.Leader().Disk.Hang()
		follower.MustRun("upstream", "add", "app", c.AddBackend("b").Addr)
		c.Must(follower.CheckBackends("a b"))
		repair()
		c.AwaitBackends("a b")
	})
}

// A node that waits for a leader may lack changes, as after a crash or an outage. A command must not be planned without them.
func TestWriteIsPlannedOnceLeaderIsReached(t *testing.T) {
	t.Parallel()
	runScaledPool(t, 3, "", func(p *scaledPool) {
		n := p.Nodes[0]
		plugIn := n.Unplug()
		time.Sleep(leaderLossLimit)
		p.Nodes[1].MustRun("upstream", "drain", "app", p.backends[0].Addr)
		time.AfterFunc(time.Second, plugIn)
		p.Must(checkCommandResult(n, 0, p.backends[0].Addr+" reset", "upstream", "reset", "app"))
		p.Must(p.checkAdminStates())
	})
}

func TestWriteTakesDetourToLeader(t *testing.T) {
	t.Parallel()
	runScaledPool(t, 3, "", func(p *scaledPool) {
		n := p.Follower()
		n.Inject(simhost.Fault{Calls: simhost.Traffic, Peer: p.Leader().Machine, Hang: true})
		time.Sleep(leaderLossLimit)
		p.Must(checkCommandResult(n, 0, "this node has not applied it yet", "upstream", "drain", "app", p.backends[0].Addr))
	})
}
