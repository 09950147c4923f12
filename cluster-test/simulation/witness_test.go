package simulation

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/members"
)

// witnessSite has health checks and learned sessions, in which a witness takes no part.
const witnessSite = `
	upstream app {
		zone app 64k;
		server %s;
		server %s;
		sticky learn create=$upstream_cookie_sid lookup=$cookie_sid zone=sessions:64k sync;
	}
	server { listen 80; location / { proxy_pass http://app; health_check uri=/health interval=1s; } }`

// pairWithWitness is a cluster of two nodes with a virtual IP and a shared configuration, and a witness.
type pairWithWitness struct {
	*nodetest.Cluster
	pair     []*nodetest.Node
	witness  *nodetest.Node
	backends []*nodetest.Backend
	site     string // the file for "weir config apply"
}

func runPairWithWitness(t *testing.T, test func(c *pairWithWitness)) {
	t.Helper()
	nodetest.Run(t, 2, func(cluster *nodetest.Cluster) {
		c := &pairWithWitness{Cluster: cluster, pair: slices.Clone(cluster.Nodes)}
		c.backends = []*nodetest.Backend{c.AddBackend("a"), c.AddBackend("b")}
		for _, n := range c.pair {
			n.ClusterLines = "address " + nodetest.VirtualIP + "/24;"
			n.MainConf = "shared_config {}"
		}
		c.Start("")
		c.site = c.writeSite("site.conf", "")
		c.pair[0].MustRun("config", "apply", c.site, "--now")
		c.witness = c.AddNode()
		c.joinAsWitness(c.witness)
		c.awaitVoters(3)
		test(c)
	})
}

// writeSite returns the path of a file with witnessSite and further directives.
func (c *pairWithWitness) writeSite(name, directives string) string {
	site := fmt.Sprintf(witnessSite, c.backends[0].Addr, c.backends[1].Addr)
	return c.pair[0].WriteFile(name, "http { access_log off; "+directives+site+" }")
}

// joinAsWitness joins a machine that has a site of its own.
func (c *pairWithWitness) joinAsWitness(n *nodetest.Node) {
	c.T.Helper()
	n.WriteFile("weir.conf", "error_log error.log notice; pid weir.pid; events {}\nhttp { access_log off; server { listen 80; return 200 welcome; } }\n")
	token := strings.TrimSpace(c.Leader().MustRun("cluster", "token", "--expires", "1h"))
	output := n.MustRun("cluster", "join", "--witness", token, "--node-name", n.Name, "--listen", n.Addr.String(), "--data", n.Path("data"))
	if !strings.Contains(output, "stores the cluster's secrets") {
		c.T.Errorf("the join does not mention the secrets: %s", output)
	}
	n.Launch()
	c.AwaitFormed()
}

func (c *pairWithWitness) awaitVoters(want int) {
	c.T.Helper()
	c.AwaitOnAll("the voters", func(n *nodetest.Node) error {
		status, err := n.Client().Status(c.T.Context())
		if err != nil || status.Cluster.Voters != want {
			return errors.Join(err, fmt.Errorf("its status is %+v", status.Cluster))
		}
		return nil
	})
}

// awaitHealthy waits until no running node reports a problem or a notice.
func (c *pairWithWitness) awaitHealthy() {
	c.T.Helper()
	c.AwaitOnAll("a healthy cluster", func(n *nodetest.Node) error {
		health, err := n.Client().Health(c.T.Context())
		if findings := slices.Concat(health.Problems, health.Notices); len(findings) > 0 {
			return fmt.Errorf("it reports %+v", findings)
		}
		return err
	})
}

func (c *pairWithWitness) awaitLeaderOtherThanWitness() *nodetest.Node {
	c.T.Helper()
	var leader *nodetest.Node
	c.AwaitWithin(5*time.Second, "a leader that serves clients", func() error {
		leader = c.Leader()
		if leader == c.witness {
			return errors.New("the witness leads")
		}
		return nil
	})
	return leader
}

func TestWitnessOnlyVotes(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	runPairWithWitness(t, func(c *pairWithWitness) {
		c.awaitHealthy()
		if got := c.witness.Get("/"); !strings.Contains(got, "refused") {
			c.T.Errorf("the witness responds to a client with %q", got)
		}
		if log := c.witness.Log(); strings.Contains(log, "[warn]") || !strings.Contains(log, `the "http" block is not used`) {
			c.T.Errorf("the log of the witness has a warning, or does not mention its site:\n%s", log)
		}
		if table := c.pair[0].MustRun("cluster", "members"); !strings.Contains(table, "voter   witness") {
			c.T.Errorf("the members lack a voting witness:\n%s", table)
		}
		if status := c.witness.MustRun("status"); !strings.Contains(status, "this node is a witness") {
			c.T.Errorf("the status of the witness is:\n%s", status)
		}
		for _, command := range [][]string{{"cluster", "token"}, {"cluster", "token", "--expires", "1h"}, {"upstream", "down", "app", c.backends[0].Addr}} {
			if exitCode, output := c.witness.Run(command...); exitCode == 0 || !strings.Contains(output, "witness") {
				c.T.Errorf("weir %v on the witness: exit code %d: %s", command, exitCode, output)
			}
		}
		c.witness.MustRun("node", "drain")
		c.witness.MustRun("node", "up")

		// Its view of the servers does not matter.
		c.witness.Inject(simhost.Fault{Calls: simhost.Traffic, Peer: c.backends[0].Machine, Hang: true})
		c.witness.Inject(simhost.Fault{Calls: simhost.Traffic, Peer: c.backends[1].Machine, Hang: true})
		time.Sleep(15 * time.Second) // simulated
		c.awaitHealthy()

		// It is no successor.
		holder := c.Holder(nodetest.VirtualIP)
		c.pair[1-slices.Index(c.pair, holder)].Quit()
		if exitCode, output := holder.Run("node", "drain"); exitCode == 0 {
			c.T.Errorf("the last node that serves clients drains: %s", output)
		}
	})
}

func TestPairWithWitnessSurvivesEitherFailure(t *testing.T) {
	t.Parallel()
	runPairWithWitness(t, func(c *pairWithWitness) {
		var users []*nodetest.User
		for i, failing := range c.pair {
			survivor := c.pair[1-i]
			user := c.NewUser()
			user.Backend = user.Get(failing.Addr.String(), "/login")
			user.Close()
			users = append(users, user)

			plugIn := failing.Unplug()
			failing.Kill()
			c.AwaitWithin(5*time.Second, "the address", func() error {
				if !slices.Contains(c.Holders(nodetest.VirtualIP), survivor) {
					return errors.New("the survivor lacks it")
				}
				return nil
			})
			survivor.MustRun("upstream", "set", "app", c.backends[0].Addr, fmt.Sprint("weight=", 2+i))
			c.awaitLeaderOtherThanWitness()
			survivor.MustRun("config", "apply", c.site, "--skip-impaired", "--now")
			for _, u := range users {
				if got := u.Get(survivor.Addr.String(), "/account"); got != u.Backend {
					c.T.Errorf("a user of %s gets %q from the survivor", u.Backend, got)
				}
				u.Close()
			}
			plugIn()
			failing.Launch()
			c.AwaitFormed()
			survivor.MustRun("upstream", "reset", "app")
			c.awaitHealthy()
		}
	})
}

func TestWitnessReportsLossOfBothNodes(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	runPairWithWitness(t, func(c *pairWithWitness) {
		c.pair[0].Kill()
		c.pair[1].Kill()
		c.Await("the report", func() error {
			_, status := c.witness.Run("status")
			if !strings.Contains(status, "reaches no node that serves clients") || strings.Contains(status, "still served") {
				return errors.New(status)
			}
			return nil
		})
	})
}

// Only the witness can win the election, because the other node lacks the last change.
func TestWitnessPassesNewerLogOn(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	runPairWithWitness(t, func(c *pairWithWitness) {
		leader := c.awaitLeaderOtherThanWitness()
		behind := c.pair[1-slices.Index(c.pair, leader)]
		repair := c.Partition(behind)
		leader.MustRun("upstream", "down", "app", c.backends[0].Addr)
		leader.Kill()
		repair()
		if next := c.awaitLeaderOtherThanWitness(); next != behind {
			c.T.Fatalf("%s leads", next)
		}
		c.Await("the change", func() error { return behind.CheckBackends("b") })
	})
}

func TestLostWitnessDelaysNoCommand(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	runPairWithWitness(t, func(c *pairWithWitness) {
		c.witness.Unplug()
		c.witness.Kill()
		for _, n := range c.pair { // they must remember what the missing node is
			n.Quit()
			n.Launch()
			n.AwaitStartup()
		}
		n := c.Leader()
		changed := c.writeSite("changed.conf", "server_tokens off;")
		for _, command := range [][]string{
			{"config", "apply", changed},
			{"upstream", "drain", "app", c.backends[0].Addr, "--until-idle", "5s", "--timeout", "1m"},
			{"cluster", "failover"},
			{"requests"},
		} {
			if output := n.MustRun(command...); strings.Contains(output, c.witness.Name) {
				c.T.Errorf("weir %v names the witness:\n%s", command, output)
			}
		}
		if exitCode, output := n.Run("status"); exitCode == 0 || !strings.Contains(output, "node "+c.witness.Name+" is unreachable") {
			c.T.Errorf("the status has exit code %d:\n%s", exitCode, output)
		}
	})
}

func TestWitnessNeverKeepsOnlyVote(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	runPairWithWitness(t, func(c *pairWithWitness) {
		last := c.pair[0]
		c.pair[1].Quit()
		last.MustRun("cluster", "remove", c.pair[1].Name)
		c.awaitVoters(1)
		last.Quit() // the voter of a pair would give its vote away
		c.witness.Kill()
		last.Launch()
		last.AwaitStartup()
		last.MustRun("upstream", "down", "app", c.backends[0].Addr)

		// After a recovery on the witness, the first node that returns takes over.
		c.witness.Launch()
		c.AwaitFormed()
		status, err := c.witness.Client().Status(c.T.Context())
		c.Must(err)
		last.Kill()
		c.Await("the recovery", func() error {
			if exitCode, output := c.witness.Run("cluster", "recover", "--cluster-id", status.Cluster.ID); exitCode != 0 {
				return errors.New(output)
			}
			return nil
		})
		last.Launch()
		c.AwaitFormed()
		c.awaitLeaderOtherThanWitness()
	})
}

func TestWitnessReplacesOnlyWitness(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	runPairWithWitness(t, func(c *pairWithWitness) {
		isReplaced := func(n *nodetest.Node) bool {
			list, err := c.pair[0].Client().Members(c.T.Context())
			c.Must(err)
			at := slices.IndexFunc(list, func(m members.Member) bool { return m.Name == n.Name })
			return list[at].Replaced
		}
		c.pair[1].Quit()
		c.joinAsWitness(c.AddNode())
		time.Sleep(time.Minute) // simulated
		if isReplaced(c.pair[1]) {
			c.T.Error("a witness has replaced a node that serves clients")
		}
		c.witness.Quit()
		c.pair[1].Launch()
		c.Await("the replacement", func() error {
			if !isReplaced(c.witness) {
				return errors.New("the first witness is not replaced")
			}
			return nil
		})
	})
}

func TestReloadCannotAddOrRemoveWitness(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start("server { listen 80; return 200 site; }")
		n := c.Nodes[2]
		n.ClusterLines = "witness;"
		n.WriteConf()
		if exitCode, output := n.Run("-s", "reload"); exitCode == 0 || !strings.Contains(output, "requires a restart") {
			c.T.Errorf("the reload has exit code %d: %s", exitCode, output)
		}
		if got := n.Get("/"); got != "site" {
			c.T.Errorf("after the reload, a client gets %q", got)
		}

		// A restart makes it a witness. Its earlier configuration then no longer counts as drift.
		n.Quit()
		n.Start()
		for _, other := range c.Nodes[:2] {
			other.HTTP = "server { listen 80; return 200 changed; }"
			other.WriteConf()
			other.MustRun("-s", "reload")
		}
		time.Sleep(10 * time.Second) // simulated
		(&pairWithWitness{Cluster: c}).awaitHealthy()
	})
}
