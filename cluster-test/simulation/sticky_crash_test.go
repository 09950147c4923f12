package simulation

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/capability"
)

func startSettledLearningApp(c *nodetest.Cluster) {
	startStickyApp(c, stickyByLearning)
	time.Sleep(3 * time.Second) // new members exchange all their sessions
}

// crashAfterLogins kills a node at the moment at which its last user has got a cookie.
func crashAfterLogins(c *nodetest.Cluster, victim *nodetest.Node) []*nodetest.User {
	c.T.Helper()
	users := slices.Concat(logInThroughNode(c, victim), logInThroughNode(c, victim))
	victim.Kill()
	c.Must(c.CheckLogins(users))
	return users
}

func TestNewLoginsSurviveImmediateCrash(t *testing.T) {
	t.Parallel()
	for _, size := range []int{2, 6} { // of six nodes, only some store each session
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			t.Parallel()
			nodetest.Run(t, size, func(c *nodetest.Cluster) {
				startSettledLearningApp(c)
				crashAfterLogins(c, c.Nodes[0])
			})
		})
	}
}

func TestLoginSurvivesCrashDuringItsResponse(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		startSettledLearningApp(c)
		u := c.NewUser()
		ended := make(chan string)
		go func() { ended <- u.Get(c.Nodes[0].Addr.String(), "/login?10s") }()
		time.Sleep(time.Second)
		c.Nodes[0].Kill()
		<-ended
		u.Backend = "a"
		for range 3 {
			c.Must(c.CheckLogins([]*nodetest.User{u}))
		}
	})
}

func TestNewLoginsReachNodesThatAreBelievedDead(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		startSettledLearningApp(c)
		victim := c.Nodes[0]
		victim.Inject(simhost.Fault{Calls: simhost.Traffic, Port: nodetest.GossipPort, Hang: true})
		c.Await("the other node to count as dead", func() error {
			members, err := victim.Client().Members(c.T.Context())
			for _, m := range members {
				if m.Name != victim.Name && m.Capabilities.Has(capability.Member) {
					return fmt.Errorf("%s is alive", m.Name)
				}
			}
			return err
		})
		crashAfterLogins(c, victim)
	})
}

func TestLoginsDoNotKeepWaitingForOtherNodes(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]simhost.Fault{"unreachable": {Hang: true}, "slow": {Delay: 150 * time.Millisecond}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodetest.Run(t, 2, func(c *nodetest.Cluster) {
				startSettledLearningApp(c)
				fault.Calls = simhost.Send
				fault.Peer = c.Nodes[1].Machine
				c.Nodes[0].Inject(fault)
				var total time.Duration
				for range 40 {
					began := time.Now()
					c.Nodes[0].Get("/login")
					total += time.Since(began)
					time.Sleep(200 * time.Millisecond)
				}
				if total > time.Second {
					c.T.Errorf("the logins have taken %v", total)
				}
			})
		})
	}
}

func TestLoginsSurviveRepeatedCrashes(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		startSettledLearningApp(c)
		var users []*nodetest.User
		for range 12 {
			victim := c.Nodes[rand.IntN(len(c.Nodes))]
			users = append(users, logInThroughNode(c, victim)...) // they do not return until the end, which would spread their sessions
			time.Sleep(rand.N[time.Duration](2) * rand.N(500*time.Millisecond))
			victim.Kill()
			time.Sleep(rand.N(3 * time.Second))
			victim.Start()
			time.Sleep(rand.N(time.Second))
		}
		c.Must(c.CheckLogins(users))
	})
}

// Only gossip refreshes a session on other nodes, and it cannot connect.
func TestShutdownSendsLatestUseOfSessions(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		startStickyApp(c, "sticky learn create=$upstream_cookie_sid lookup=$cookie_sid zone=sessions:64k timeout=90s sync;")
		time.Sleep(3 * time.Second)
		victim := c.Follower()
		users := slices.Concat(logInThroughNode(c, victim), logInThroughNode(c, victim))
		time.Sleep(80 * time.Second) // idle connections close
		victim.MustRun("status")     // it opens one for RPC
		victim.Inject(simhost.Fault{Calls: simhost.Dial, Port: nodetest.RaftPort, Err: syscall.EHOSTUNREACH})
		for _, u := range users {
			u.Get(victim.Addr.String(), "/account")
		}
		victim.Stop()
		time.Sleep(20 * time.Second)
		c.Must(c.CheckLogins(users))
	})
}
