package simulation

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/lifecycle"
)

// These tests check the table in docs/guides/two-nodes.md.

func TestPairSurvivorNamesRecoveryCommand(t *testing.T) {
	runPair(t, pairOptions{}, func(p *pairSite) {
		n := p.standby
		p.apply(n, "second")
		n.MustRun("token", "create", "old", "--role", "viewer")
		p.voter.PowerOff()
		p.awaitVersion("second")
		p.checkLogins()
		for _, command := range []string{
			"upstream down spare 192.0.2.1:80",
			"upstream add spare 192.0.2.2:80",
			"upstream reset spare",
			"config apply " + p.writeSite(n, "third"),
			"config rollback",
			"keyval set flags a b",
			"keyval delete flags a",
			"cert remove shop",
			"cert renew shop.test",
			"secret remove key",
			"release start app --to spare",
			"release abort app",
			"token create ci --role admin",
			"token revoke old",
			"trace start --path /",
			"cluster token --expires 1h",
			"cluster keys rotate sticky",
			"cluster remove n1",
			"cluster transfer",
			"cluster recover",
			"status",
		} {
			if _, output := n.Run(strings.Fields(command)...); !pairRecoveryCommand.MatchString(output) {
				p.T.Errorf("weir %s: %s", command, output)
			}
		}
		reload, err := lifecycle.ReloadEndpoint.Call(p.T.Context(), n.Client(), nil)
		if err != nil || !pairRecoveryCommand.MatchString(strings.Join(reload.NotApplied, "")) || !pairRecoveryCommand.MatchString(n.Log()) {
			p.T.Errorf("a reload reports %+v, %v", reload, err)
		}
		status, body := requestAPI(p.Cluster, n, http.MethodPost, "9/http/upstreams/spare/servers", `{"server":"192.0.2.2:80"}`)
		if status != http.StatusServiceUnavailable || !pairRecoveryCommand.MatchString(body) {
			p.T.Errorf("the API responds with %d: %s", status, body)
		}
		if problem := findHealthProblem(p.Cluster, n, "no_quorum"); !pairRecoveryCommand.MatchString(problem.Action) {
			p.T.Errorf("the dashboard suggests: %s", problem.Action)
		}
	})
}

func TestRecoveryIsNotSuggestedWhereItHarms(t *testing.T) {
	testtier.Slow(t)
	for name, test := range map[string]struct {
		nodes int
		fail  func(c *nodetest.Cluster, survivor *nodetest.Node)
	}{
		"the voter is alive": {2, func(c *nodetest.Cluster, survivor *nodetest.Node) {
			c.Others(survivor)[0].Disk.Fill()
			survivor.Run("upstream", "add", "app", "192.0.2.2:80")
		}},
		"three nodes": {3, func(c *nodetest.Cluster, survivor *nodetest.Node) { c.Partition(survivor) }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodetest.Run(t, test.nodes, func(c *nodetest.Cluster) {
				c.Start(upstreamOfNewBackend(c, "a"))
				time.Sleep(12 * time.Second)
				survivor := c.Follower()
				test.fail(c, survivor)
				checkNoRecoveryAdvice(c, survivor)
			})
		})
	}
}

// checkNoRecoveryAdvice fails if a node without a quorum is taken for the survivor of a pair.
func checkNoRecoveryAdvice(c *nodetest.Cluster, survivor *nodetest.Node) {
	c.T.Helper()
	time.Sleep(10 * time.Second)
	exitCode, output := survivor.Run("upstream", "add", "app", "192.0.2.1:80")
	_, status := survivor.Run("status")
	if exitCode != 4 || strings.Contains(output+status, "--cluster-id") {
		c.T.Errorf("exit code %d: %s%s", exitCode, output, status)
	}
	if _, output := survivor.Run("cluster", "recover"); !strings.Contains(output, "a majority of the voters") {
		c.T.Error(output)
	}
}

// awaitBootstrap returns the node that has bootstrapped Raft, before the first election.
func awaitBootstrap(c *nodetest.Cluster) *nodetest.Node {
	c.T.Helper()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		for _, n := range c.Nodes {
			if strings.Contains(n.Log(), "bootstrapped cluster") {
				return n
			}
		}
	}
	c.T.Fatal("no node has bootstrapped the cluster")
	return nil
}

func TestThirdVoterCountsBeforeItHasRegistered(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		http := upstreamOfNewBackend(c, "a")
		for _, n := range c.Nodes {
			n.HTTP = http
			n.WriteConf()
			n.Launch()
		}
		survivor := awaitBootstrap(c)
		others := c.Others(survivor)
		others[0].Kill()
		c.AwaitFormed()
		time.Sleep(3 * time.Second) // the survivor saves its state
		others[1].Kill()
		survivor.Kill()
		survivor.Start() // gossip no longer knows the third node
		checkNoRecoveryAdvice(c, survivor)
	})
}

func TestThirdNodeCountsIfOnlyGossipKnowsIt(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		c.Start(upstreamOfNewBackend(c, "a"))
		time.Sleep(12 * time.Second)
		survivor := c.Follower()
		survivor.Inject(simhost.Fault{Calls: simhost.Traffic, Protocol: "tcp", Port: nodetest.RaftPort, Hang: true})
		c.AddNode().Start()
		time.Sleep(10 * time.Second)
		for _, n := range c.Others(survivor) {
			n.Kill()
		}
		checkNoRecoveryAdvice(c, survivor)
	})
}

func TestPairNeedsNoCommandAfterCleanStop(t *testing.T) {
	testtier.Slow(t)
	runPair(t, pairOptions{}, func(p *pairSite) {
		for i, n := range []*nodetest.Node{p.standby, p.voter} {
			version := []string{"second", "third"}[i]
			n.Quit()
			p.checkLogins()
			p.apply(p.Running()[0], version)
			p.awaitVersion(version)
			p.start(n, version)
		}
	})
}

func TestPairNeedsNoCommandAfterCrashOfNonVoter(t *testing.T) {
	testtier.Slow(t)
	runPair(t, pairOptions{}, func(p *pairSite) {
		p.voter.MustRun("cluster", "transfer") // so that the address has to move
		time.Sleep(3 * time.Second)
		powerOn := p.voter.PowerOff()
		p.awaitVersion("first")
		p.checkLogins()
		p.apply(p.standby, "second")
		powerOn()
		p.start(p.voter, "second")
	})
}

func TestPairNeedsNoCommandIfVoterReturns(t *testing.T) {
	testtier.Slow(t)
	runPair(t, pairOptions{}, func(p *pairSite) {
		powerOn := p.voter.PowerOff()
		p.awaitVersion("first")
		powerOn()
		p.start(p.voter, "first")

		p.standby.PowerOff()()
		p.voter.PowerOff()()
		p.voter.Start()
		p.awaitVersion("first")
		p.apply(p.voter, "second")
		p.start(p.standby, "second")
	})
}

func TestPairRecoversInBothDirections(t *testing.T) {
	testtier.Slow(t)
	for name, sticky := range map[string]string{"cookie": stickyByCookie, "learn": stickyByLearning} {
		t.Run(name, func(t *testing.T) {
			runPair(t, pairOptions{sticky: sticky}, func(p *pairSite) {
				current := "first"
				for _, version := range []string{"second", "third", "fourth"} {
					failed := p.Leader()
					survivor := p.Follower()
					failed.MustRun("cluster", "keys", "rotate", "sticky")
					time.Sleep(3 * time.Second)
					p.logIn()
					powerOn := failed.PowerOff()
					p.awaitVersion(current)
					p.recoverOn(survivor)
					survivor.MustRun("cluster", "keys", "rotate", "sticky", "gossip")
					p.apply(survivor, version)
					p.logIn()
					p.checkLogins()
					powerOn()
					p.start(failed, version)
					current = version
				}
			})
		})
	}
}

// The voter's log is longer than the recovered one, and has another version with the same number.
func TestPairVoterReturnsWithLostVersion(t *testing.T) {
	testtier.Slow(t)
	runPair(t, pairOptions{}, func(p *pairSite) {
		p.standby.PowerOff()()
		time.Sleep(4 * time.Second)
		p.apply(p.voter, "lost")
		p.lengthenLog(p.voter)
		time.Sleep(12 * time.Second)
		powerOn := p.voter.PowerOff()

		p.standby.Start() // only the non-voter has power again
		p.awaitVersion("first")
		p.checkLogins()
		p.recoverOn(p.standby)
		p.apply(p.standby, "second")
		p.standby.PowerOff()()
		p.standby.Start()
		p.standby.MustRun("cluster", "keys", "rotate", "sticky")
		time.Sleep(3 * time.Second)
		p.logIn()
		powerOn()
		p.start(p.voter, "second")
		if _, output := p.voter.Run("keyval", "list", "flags"); strings.Contains(output, "lost") {
			p.T.Error(output)
		}
	})
}

func TestPairRecoversDuringRollout(t *testing.T) {
	testtier.Slow(t)
	for i, name := range []string{"the voter is watched", "the survivor is watched"} {
		t.Run(name, func(t *testing.T) {
			runPair(t, pairOptions{}, func(p *pairSite) {
				canary := p.Nodes[i]
				for range 50 { // the node with the most requests is chosen
					canary.Get("/")
				}
				time.Sleep(2 * time.Second)
				p.standby.RunWithin(3*time.Second, "config", "apply", p.writeSite(p.standby, "unfinished"), "--watch", "20s")
				if got := canary.Get("/version"); got != "unfinished" {
					p.T.Fatalf("%s serves %q", canary, got)
				}
				powerOn := p.voter.PowerOff()
				time.Sleep(6 * time.Second)
				p.awaitVersion("first")
				p.recoverOn(p.standby)
				p.Await("the end of the rollout", func() error {
					if exitCode, output := p.standby.Run("config", "apply", p.writeSite(p.standby, "second"), "--now"); exitCode != 0 {
						return errors.New(output)
					}
					return nil
				})
				powerOn()
				p.start(p.voter, "second")
			})
		})
	}
}

// An unplugged machine runs on, like one that was frozen, and still leads when it returns.
func TestPairVoterReturnsWithoutRestart(t *testing.T) {
	testtier.Slow(t)
	runPair(t, pairOptions{sticky: stickyByLearning}, func(p *pairSite) {
		plugIn := p.voter.Unplug()
		p.awaitVersion("first")
		p.lengthenLog(p.voter)
		p.recoverOn(p.standby)
		p.apply(p.standby, "second")
		p.users = append(p.users, logInThroughNode(p.Cluster, p.standby)...)
		time.Sleep(time.Minute)
		defer p.expectOnly("second", nodetest.VirtualIP)()
		defer p.slowDown(p.voter)()
		plugIn()
		p.awaitRejoin("second")
	})
}

// The voter starts before its link to the other node works.
func TestPairVoterReturnsBehindFirewall(t *testing.T) {
	testtier.Slow(t)
	runPair(t, pairOptions{}, func(p *pairSite) {
		powerOn := p.voter.PowerOff()
		p.recoverOn(p.standby)
		p.apply(p.standby, "second")
		defer p.expectOnly("second", nodetest.VirtualIP)()
		defer p.slowDown(p.voter)()
		repair := p.blockClusterPorts()
		powerOn()
		p.voter.Start()
		time.Sleep(20 * time.Second)
		repair()
		p.awaitRejoin("second")
	})
}

// blockClusterPorts is like Partition, but ARP still works.
func (p *pairSite) blockClusterPorts() (repair func()) {
	repairTCP := p.voter.Inject(simhost.Fault{Calls: simhost.Traffic, Peer: p.standby.Machine, Protocol: "tcp", Hang: true})
	repairUDP := p.voter.Inject(simhost.Fault{Calls: simhost.Traffic, Peer: p.standby.Machine, Protocol: "udp", Hang: true})
	return func() {
		repairTCP()
		repairUDP()
	}
}

func TestPairWithoutLink(t *testing.T) {
	testtier.Slow(t)
	runPair(t, pairOptions{}, func(p *pairSite) {
		expectHolders := func(want int) {
			p.T.Helper()
			time.Sleep(10 * time.Second)
			if holders := p.Holders(nodetest.VirtualIP); len(holders) != want {
				p.T.Errorf("the holders are %v, want %d", holders, want)
			}
			p.checkLogins()
		}
		repair := p.blockClusterPorts()
		expectHolders(1)
		repair()
		p.awaitRejoin("first")

		repair = p.Partition(p.voter)
		expectHolders(2)
		p.apply(p.voter, "second")
		if exitCode, output := p.standby.Run("keyval", "set", "flags", "a", "b"); exitCode != 4 {
			p.T.Errorf("exit code %d: %s", exitCode, output)
		}
		repair()
		p.awaitRejoin("second")

		repair = p.Partition(p.voter) // the operator ignores the warning
		p.recoverOn(p.standby)
		p.apply(p.voter, "lost")
		p.lengthenLog(p.voter)
		p.apply(p.standby, "third")
		repair()
		p.awaitRejoin("third")
	})
}

func TestPairMovesCloudAddressAfterRecovery(t *testing.T) {
	testtier.Slow(t)
	runPair(t, pairOptions{isCloud: true}, func(p *pairSite) {
		powerOn := p.voter.PowerOff()
		time.Sleep(20 * time.Second)
		if got := p.request(nodetest.VirtualIP); got == "first" {
			p.T.Error("the address has moved without a majority")
		}
		p.recoverOn(p.standby)
		p.awaitVersion("first")
		p.apply(p.standby, "second")
		powerOn()
		p.start(p.voter, "second")

		awaitCondition(p.Cluster, "the return of the address", func() bool { return p.Holder(nodetest.VirtualIP) == p.voter })
		p.voter.PowerOff()() // it has no vote now
		p.awaitVersion("second")
		p.start(p.voter, "second")
		p.voter.MustRun("cluster", "transfer")
		p.voter.Quit()
		p.awaitVersion("second")
	})
}

func TestPairSurvivorWithoutWitnessNamesRecoveryCommand(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	runPairWithWitness(t, func(c *pairWithWitness) {
		survivor := c.pair[0]
		c.pair[1].Kill()
		heal := c.Partition(c.witness)
		time.Sleep(10 * time.Second)
		_, status := c.witness.Run("status")
		if _, output := c.witness.Run("cluster", "keys", "rotate", "sticky"); strings.Contains(status+output, "--cluster-id") {
			c.T.Errorf("the witness suggests its own recovery: %s%s", status, output)
		}
		c.witness.Kill()
		_, output := survivor.Run("cluster", "keys", "rotate", "sticky")
		match := pairRecoveryCommand.FindStringSubmatch(output)
		if match == nil || !strings.Contains(output, "start or reconnect the witness n3") {
			c.T.Fatal(output)
		}
		survivor.MustRun(strings.Fields(match[1])...)
		heal()
		c.witness.Launch() // with the file that the join has written
		c.pair[1].Start()
		c.awaitVoters(3)
		for _, n := range c.Nodes {
			awaitExactProblems(c.Cluster, n)
		}
	})
}
