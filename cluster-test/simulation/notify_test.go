package simulation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/hook"
	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

const notifyProgram = "/usr/local/bin/weir-mail"

// inbox receives the notifications of all nodes.
type inbox struct {
	c       *nodetest.Cluster
	backend *nodetest.Backend // one of the two servers of the upstream app

	mu     sync.Mutex
	runs   int
	events []string // "NODE EVENT ID", since the last call of expect
}

// startWithInbox starts all nodes of c with a notify directive.
func startWithInbox(c *nodetest.Cluster) *inbox {
	in := &inbox{c: c, backend: c.AddBackend("one")}
	for _, n := range c.Nodes {
		in.install(n)
	}
	c.Start(in.http())
	return in
}

func (in *inbox) http() string {
	return "upstream app { zone app 64k; server " + in.backend.Addr + "; server " + in.c.AddBackend("two").Addr +
		"; health_check uri=/health interval=5s; }" + nodetest.ProxyToApp
}

// serverID returns the ID of the problem that in.backend is failing.
func (in *inbox) serverID() string { return "server_failing/app/" + in.backend.Addr }

func (in *inbox) install(n *nodetest.Node) {
	n.MainConf = "notify " + notifyProgram + " from-" + n.Name + " timeout=5s;"
	n.InstallProgram(notifyProgram, func(_ context.Context, command hook.Command) (string, error) {
		var message struct{ Events []struct{ Event, ID string } }
		if err := json.Unmarshal(command.Stdin, &message); err != nil {
			return "", err
		}
		in.mu.Lock()
		defer in.mu.Unlock()
		in.runs++
		for _, e := range message.Events {
			in.events = append(in.events, n.Name+" "+e.Event+" "+e.ID)
		}
		return "queued\n", nil
	})
}

// expect checks that exactly these events arrive within a period, in any order.
func (in *inbox) expect(period time.Duration, want ...string) {
	in.c.T.Helper()
	time.Sleep(period)
	in.mu.Lock()
	got := in.events
	in.events = nil
	in.mu.Unlock()
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		in.c.T.Fatalf("got the events %q, want %q", got, want)
	}
}

// The periods in which the start and the end of a problem arrive.
const startPeriod, endPeriod = 30 * time.Second, 65 * time.Second

func TestStandaloneNodeNotifiesOnceAcrossReloadAndRestart(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		in := &inbox{c: c, backend: c.AddBackend("one")}
		n := c.AddNode()
		n.HTTP = in.http()
		n.Start()
		if code, out := n.Run("notify", "test"); code == 0 || !strings.Contains(out, `no "notify" directive`) {
			t.Errorf("without the directive: exit code %d: %s", code, out)
		}
		in.install(n)
		n.WriteConf()
		n.MustRun("-s", "reload")
		if out := n.MustRun("notify", "test"); out != notifyProgram+": sent\n  queued\n" {
			t.Errorf("weir notify test: %q", out)
		}
		in.backend.Unhealthy.Store(true)
		in.expect(startPeriod, "n1 test test", "n1 start "+in.serverID())

		n.MainConf = "notify " + notifyProgram + " other-argument;"
		n.WriteConf()
		n.MustRun("-s", "reload")
		in.expect(endPeriod)
		n.Kill()
		n.Start()
		in.expect(endPeriod)
		n.Quit()
		in.backend.Unhealthy.Store(false)
		n.Start()
		in.expect(endPeriod, "n1 end "+in.serverID())

		repair := n.Inject(simhost.Fault{Calls: simhost.RunHook, Err: syscall.EACCES})
		if code, out := n.Run("notify", "test"); code != 1 || !strings.Contains(out, "failed: permission denied") {
			t.Errorf("with a failing program: exit code %d: %s", code, out)
		}
		in.backend.Unhealthy.Store(true)
		in.expect(startPeriod)
		in.backend.Unhealthy.Store(false)
		in.expect(endPeriod)
		repair()
		const failed = "notify_failed/weir/weir-mail"
		in.expect(3*endPeriod, "n1 start "+in.serverID(), "n1 end "+in.serverID(), "n1 start "+failed, "n1 end "+failed)

		n.MainConf = ""
		n.WriteConf()
		n.MustRun("-s", "reload")
		in.backend.Unhealthy.Store(true)
		in.expect(startPeriod)
	})
}

func TestManyFailingServersAreNotifiedInFewRuns(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		in := &inbox{c: c, backend: c.AddBackend("one")}
		in.backend.Unhealthy.Store(true)
		n := c.AddNode()
		in.install(n)
		var want []string
		for i := range 200 {
			n.HTTP += fmt.Sprintf("upstream u%d { zone u 64k; server %s; health_check uri=/health interval=1h; }", i, in.backend.Addr)
			want = append(want, fmt.Sprintf("n1 start server_failing/u%d/%s", i, in.backend.Addr), fmt.Sprintf("n1 start upstream_down/u%d", i))
		}
		n.Start()
		in.expect(startPeriod, want...)
		if in.runs > 5 {
			t.Errorf("%d runs", in.runs)
		}
	})
}

// The pair has no quorum while its first node is gone.
func TestSurvivorOfPairNotifies(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		c.ClusterLines = "address " + nodetest.VirtualIP + "/24;"
		first := c.Nodes[0]
		in := startWithInbox(c)
		if c.Leader() != first { // its loss ends the quorum
			c.Leader().MustRun("cluster", "transfer")
		}
		in.backend.Unhealthy.Store(true)
		in.expect(endPeriod, "n1 start "+in.serverID())
		c.Nodes[1].MustRun("node", "drain")
		c.Nodes[1].MustRun("node", "up")
		in.expect(10 * time.Second)
		if holder := c.Holder(nodetest.VirtualIP); holder != first {
			t.Fatalf("%s holds the address", holder)
		}

		powerOn := first.Unplug()
		first.Kill()
		in.expect(8*time.Second, "n2 failover virtual_ip_failover/"+nodetest.VirtualIP+"/n1")
		in.expect(startPeriod, "n2 start node_unreachable/n1", "n2 start no_quorum")
		in.backend.Unhealthy.Store(false)
		in.expect(endPeriod, "n2 end "+in.serverID())
		powerOn()
		first.Start()
		in.expect(endPeriod, "n2 end node_unreachable/n1", "n2 end no_quorum")
	})
}

func TestPlannedRestartsAreNotNotified(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		c.ClusterLines = "address " + nodetest.VirtualIP + "/24;"
		in := startWithInbox(c)
		in.expect(10 * time.Second)
		for _, downtime := range []time.Duration{0, time.Minute} {
			for _, n := range c.Nodes {
				n.Quit()
				in.expect(downtime)
				n.Start()
				in.expect(20 * time.Second)
			}
		}
		c.Nodes[1].Quit()
		in.expect(100 * time.Second)
		time.Sleep(startPeriod)
		if !slices.Contains(in.events, "n1 start node_unreachable/n2") {
			t.Errorf("a node that stays away: %q", in.events)
		}
	})
}

func TestBriefCrashOfHolderIsNotified(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.ClusterLines = "address " + nodetest.VirtualIP + "/24;"
		in := startWithInbox(c)
		in.expect(10 * time.Second)
		holder := c.Holder(nodetest.VirtualIP)
		sender := "n1"
		if holder.Name == sender {
			sender = "n2"
		}
		holder.Kill()
		c.Await("the failover", func() error {
			if !slices.ContainsFunc(c.Holders(nodetest.VirtualIP), (*nodetest.Node).IsRunning) {
				return errors.New("no running node holds the address")
			}
			return nil
		})
		time.Sleep(2 * time.Second) // the failover may be notified before or after the holder returns
		holder.Start()
		in.expect(endPeriod, sender+" failover virtual_ip_failover/"+nodetest.VirtualIP+"/"+holder.Name)
	})
}

func TestEachSideOfPartitionNotifies(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		in := startWithInbox(c)
		in.backend.Unhealthy.Store(true)
		in.expect(startPeriod, "n1 start "+in.serverID())
		repair := c.Partition(c.Nodes[0])
		in.expect(startPeriod, "n1 start no_quorum", "n1 start node_unreachable/n2", "n1 start node_unreachable/n3", "n2 start node_unreachable/n1")
		repair()
		in.expect(endPeriod, "n1 end no_quorum", "n1 end node_unreachable/n1", "n1 end node_unreachable/n2", "n1 end node_unreachable/n3")
	})
}

// The last message must name the node that holds the address.
func TestEndOfSplitBrainIsNotified(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		winner := c.Nodes[0] // it has the lower MAC address. It is also the sender, and may never see that n2 has held the address.
		c.ClusterLines = "address " + nodetest.VirtualIP + "/24 prefer=n1;"
		in := startWithInbox(c)
		in.expect(20 * time.Second)
		const failover = " failover virtual_ip_failover/" + nodetest.VirtualIP
		repair := c.Partition(winner)
		in.expect(12*time.Second, "n2"+failover+"/n1")
		if holders := c.Holders(nodetest.VirtualIP); len(holders) != 2 {
			t.Fatalf("during the partition, the holders are %v", holders)
		}
		repair()
		in.expect(endPeriod, "n1"+failover+"/n2")
		if holder := c.Holder(nodetest.VirtualIP); holder != winner {
			t.Errorf("%s holds the address", holder)
		}
	})
}

// Only the first node has the directive until another joins.
func TestLateJoinerEndsProblemThatItHasNotStarted(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		in := &inbox{c: c, backend: c.AddBackend("one")}
		in.install(c.Nodes[0])
		c.Start(in.http())
		in.backend.Unhealthy.Store(true)
		in.expect(startPeriod, "n1 start "+in.serverID())
		joiner := c.AddNode()
		in.install(joiner)
		joiner.Start()
		in.expect(startPeriod)
		c.Nodes[0].Quit()
		in.backend.Unhealthy.Store(false)
		in.expect(endPeriod, "n4 end "+in.serverID())
	})
}

func TestAnotherNodeNotifiesWhileProgramHangs(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		in := startWithInbox(c)
		repair := c.Nodes[0].Inject(simhost.Fault{Calls: simhost.RunHook, Hang: true})
		in.backend.Unhealthy.Store(true)
		const failed = "notify_failed/n1/weir-mail"
		in.expect(80*time.Second, "n2 start "+in.serverID(), "n2 start "+failed)
		if code, out := c.Nodes[1].Run("status"); code != 6 || !strings.Contains(out, "notification program weir-mail fails on node n1") {
			t.Errorf("exit code %d: %s", code, out)
		}
		repair()
		in.expect(2*endPeriod, "n1 test test", "n2 end "+failed)
	})
}

// A witness reports what only the other nodes observe.
func TestWitnessNotifies(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	runPairWithWitness(t, func(c *pairWithWitness) {
		in := &inbox{c: c.Cluster, backend: c.backends[0]}
		in.install(c.witness)
		ownFile, err := os.ReadFile(c.witness.Path("weir.conf"))
		c.Must(err)
		c.witness.WriteFile("weir.conf", string(ownFile)+c.witness.MainConf)
		c.witness.MustRun("-s", "reload")
		in.backend.Unhealthy.Store(true)
		in.expect(startPeriod, "n3 start "+in.serverID())
		holder := c.Holder(nodetest.VirtualIP)
		holder.Unplug()
		in.expect(endPeriod, "n3 failover virtual_ip_failover/"+nodetest.VirtualIP+"/"+holder.Name, "n3 start node_unreachable/"+holder.Name)
	})
}
