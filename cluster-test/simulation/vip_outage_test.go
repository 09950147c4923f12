package simulation

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
)

// startVIPUploads starts enough uploads for each node that serves the address, and waits until the other nodes know them.
func startVIPUploads(c *nodetest.Cluster) (uploads []*longRequest) {
	for range 6 * len(c.Nodes) {
		uploads = append(uploads, startVIPUpload(c))
	}
	time.Sleep(1500 * time.Millisecond)
	return uploads
}

// checkAllComplete waits until TCP has repeated what was lost in an outage, and ends the uploads.
func checkAllComplete(uploads []*longRequest, outage time.Duration) {
	time.Sleep(outage + 5*time.Second)
	for _, upload := range uploads {
		upload.checkCompletes()
	}
}

func silence(n *nodetest.Node) (repair func()) {
	return n.Inject(simhost.Fault{Calls: simhost.Traffic, Hang: true})
}

func TestFrozenSwitchCutsNothing(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		nodes      int
		parameters string
		outage     time.Duration
	}{
		{nodes: 2, outage: 4 * time.Second},
		{nodes: 3, outage: 25 * time.Second},
		{nodes: 5, outage: 8 * time.Second},
		{nodes: 3, parameters: "distribute", outage: 4 * time.Second},
		{nodes: 3, parameters: "distribute", outage: 25 * time.Second},
	} {
		t.Run(fmt.Sprint(test), func(t *testing.T) {
			t.Parallel()
			nodetest.Run(t, test.nodes, func(c *nodetest.Cluster) {
				holder := startVIPSite(c, test.parameters)
				uploads := startVIPUploads(c)
				repairs := map[*nodetest.Node]func(){}
				for _, n := range c.Nodes {
					repairs[n] = silence(n)
				}
				time.Sleep(test.outage)
				for _, n := range slices.Backward(c.Others(holder)) { // so that another node gets the address
					repairs[n]()
					time.Sleep(200 * time.Millisecond)
				}
				repairs[holder]()
				checkAllComplete(uploads, test.outage)
			})
		})
	}
}

func TestNodeKeepsConnectionsThroughOutageOfEightSeconds(t *testing.T) {
	t.Parallel()
	const outage = 8 * time.Second
	unplug := func(n *nodetest.Node) func() { return n.Unplug() }
	for name, test := range map[string]struct {
		nodes      int
		parameters string
		isStandby  bool
		fault      func(*nodetest.Node) (repair func())
	}{
		"holder of a pair":          {nodes: 2, fault: silence},
		"preferred holder":          {nodes: 3, parameters: "prefer=n1", fault: silence},
		"unplugged holder":          {nodes: 3, fault: unplug},
		"link to the clients":       {nodes: 3, fault: func(n *nodetest.Node) func() { return n.DropCarrier() }},
		"holder that distributes":   {nodes: 4, parameters: "distribute", fault: unplug},
		"another node with a share": {nodes: 4, parameters: "distribute", isStandby: true, fault: silence},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodetest.Run(t, test.nodes, func(c *nodetest.Cluster) {
				victim := startVIPSite(c, test.parameters)
				if test.isStandby {
					victim = c.Others(victim)[1]
				}
				uploads := startVIPUploads(c)
				repair := test.fault(victim)
				time.Sleep(3 * time.Second)
				if later := startVIPUpload(c); later.node == victim {
					c.T.Errorf("a new connection goes to %s", victim)
				}
				time.Sleep(outage - 3*time.Second)
				repair()
				checkAllComplete(uploads, outage)
			})
		})
	}
}

// idleConn is a connection that has had a response.
type idleConn struct {
	net.Conn
	in *bufio.Reader
}

func openIdleConn(c *nodetest.Cluster) idleConn {
	c.T.Helper()
	conn, err := c.Clients.Dial(c.T.Context(), "tcp", nodetest.VirtualIP+":80")
	c.Must(err)
	idle := idleConn{Conn: conn, in: bufio.NewReader(conn)}
	c.Must(idle.get())
	return idle
}

func (c idleConn) get() error {
	_ = c.SetDeadline(time.Now().Add(time.Second))
	if _, err := io.WriteString(c, "GET / HTTP/1.1\r\nHost: site\r\n\r\n"); err != nil {
		return err
	}
	response, err := http.ReadResponse(c.in, nil)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, response.Body)
	return errors.Join(err, response.Body.Close())
}

func TestPowerLossResetsWaitingClients(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{2, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			t.Parallel()
			nodetest.Run(t, nodes, func(c *nodetest.Cluster) {
				holder := startVIPSite(c, "")
				waiting := startVIPWait(c)
				idle := openIdleConn(c)
				time.Sleep(1500 * time.Millisecond)
				holder.Unplug()
				go holder.Kill()
				time.Sleep(3 * time.Second)
				if err := idle.get(); !errors.Is(err, syscall.ECONNRESET) {
					c.T.Errorf("after the failover, a request on an idle connection ends with %v", err)
				}
				if !waiting.endsWithin(12*time.Second) || !errors.Is(waiting.err, syscall.ECONNRESET) {
					c.T.Error("15s after the power cut, the client has got no reset")
				}
			})
		})
	}
}

func TestNodeThatWasDrainedResetsWaitingClients(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		drained := startVIPSite(c, "")
		holder := drainHolder(c)
		waiting := startVIPWait(c)
		time.Sleep(1500 * time.Millisecond)
		holder.Unplug()
		go holder.Kill()
		time.Sleep(5 * time.Second)
		drained.MustRun("node", "up")
		if !waiting.endsWithin(10 * time.Second) {
			c.T.Error("15s after the power cut, the client has got no reset")
		}
	})
}

// The kernel cannot tell the clients, because the node has no link when its process ends.
func TestEndedProcessIsNotAwaited(t *testing.T) {
	t.Parallel()
	for name, restarts := range map[string]bool{"restarted": true, "stopped": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodetest.Run(t, 3, func(c *nodetest.Cluster) {
				holder := startVIPSite(c, "")
				waiting := startVIPWait(c)
				time.Sleep(1500 * time.Millisecond)
				replug := holder.Unplug()
				holder.Kill()
				time.Sleep(4 * time.Second)
				replug()
				if restarts {
					holder.Start()
				}
				if !waiting.endsWithin(3 * time.Second) {
					c.T.Error("the client still waits")
				}
			})
		})
	}
}

func TestLastingLossOfLinkResetsWaitingClients(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		holder := startVIPSite(c, "")
		waiting := startVIPWait(c)
		time.Sleep(1500 * time.Millisecond)
		holder.DropCarrier()
		if !waiting.endsWithin(17 * time.Second) {
			c.T.Error("the client still waits")
		}
	})
}

func TestNodeWithoutBackendsKeepsRequests(t *testing.T) {
	t.Parallel()
	for name, hasMoved := range map[string]bool{"holder": false, "earlier holder": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodetest.Run(t, 2, func(c *nodetest.Cluster) {
				preferred := startVIPSite(c, "prefer=n1")
				impaired := drainHolder(c)
				upload := startVIPUpload(c)
				idle := openIdleConn(c)
				if hasMoved {
					preferred.MustRun("node", "up")
					awaitVIPMove(c, impaired)
				}
				repair := impaired.Inject(simhost.Fault{Calls: simhost.Send, Protocol: "tcp", Port: 8080, Err: syscall.EHOSTUNREACH})
				if !hasMoved {
					preferred.MustRun("node", "up")
				}
				awaitWithdrawal(c, impaired)
				_ = idle.SetDeadline(time.Now().Add(3 * time.Second))
				if _, err := idle.in.ReadByte(); err != io.EOF {
					c.T.Errorf("the idle connection was not closed: %v", err)
				}
				time.Sleep(2 * keepLimit)
				repair()
				time.Sleep(15 * time.Second)
				upload.checkCompletes()
			})
		})
	}
}

func TestFirstConnectionSurvivesLossOfClusterNetwork(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		holder := startVIPSite(c, "")
		upload := startVIPUpload(c)
		cutClusterMessages(c, holder)
		awaitVIPMove(c, holder)
		checkAllComplete([]*longRequest{upload}, 20*time.Second)
	})
}

// cutClusterMessages lets only ARP and passed packets through between a node and the others.
func cutClusterMessages(c *nodetest.Cluster, n *nodetest.Node) {
	for _, other := range c.Others(n) {
		for _, protocol := range []string{"tcp", "udp"} {
			n.Inject(simhost.Fault{Calls: simhost.Traffic, Peer: other.Machine, Protocol: protocol, Hang: true})
		}
	}
}

func TestOutageDuringPartitionCutsNothing(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		cutClusterMessages(c, startVIPSite(c, ""))
		time.Sleep(40 * time.Second)
		holder := c.Holder(nodetest.VirtualIP)
		uploads := startVIPUploads(c)
		replug := holder.Unplug()
		time.Sleep(8 * time.Second)
		if c.Holder(nodetest.VirtualIP) == holder {
			c.T.Error("the address has not moved")
		}
		replug()
		checkAllComplete(uploads, 8*time.Second)
	})
}

func TestOutageOfNodeWithShareDuringPartitionCutsNothing(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 4, func(c *nodetest.Cluster) {
		victim := c.Others(startVIPSite(c, "distribute"))[0]
		var uploads []*longRequest
		for len(uploads) < 8 { // they are too young for its last list
			if upload := startVIPUpload(c); upload.node == victim {
				uploads = append(uploads, upload)
			}
		}
		cutClusterMessages(c, victim)
		time.Sleep(5 * time.Second)
		replug := victim.Unplug()
		time.Sleep(8 * time.Second)
		replug()
		checkAllComplete(uploads, 8*time.Second)
	})
}

func TestOutageOfFormerHolderDuringPartitionCutsNothing(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		preferred := startVIPSite(c, "prefer=n1")
		former := drainHolder(c)
		uploads := startVIPUploads(c)
		preferred.MustRun("node", "up")
		awaitVIPMove(c, former)
		cutClusterMessages(c, former)
		time.Sleep(40 * time.Second) // the holder's copy of the list expires
		replug := former.Unplug()
		time.Sleep(8 * time.Second)
		replug()
		checkAllComplete(uploads, 8*time.Second)
	})
}

// The failback delay of the preferred node ends while the holder is silent. Until then, two other nodes were next in line.
func TestNodeThatWasNotNextInLineAwaitsHolder(t *testing.T) {
	t.Parallel()
	for _, parameters := range []string{"prefer=n1", "prefer=n1 distribute"} {
		t.Run(parameters, func(t *testing.T) {
			t.Parallel()
			nodetest.Run(t, 5, func(c *nodetest.Cluster) {
				preferred := startVIPSite(c, parameters)
				repair := silence(preferred)
				time.Sleep(8 * time.Second)
				uploads := startVIPUploads(c)
				repair()
				time.Sleep(4500 * time.Millisecond)
				holder := c.Holder(nodetest.VirtualIP)
				repair = silence(holder)
				time.Sleep(8 * time.Second)
				if holder == preferred || c.Holder(nodetest.VirtualIP) != preferred {
					c.T.Errorf("the address has moved from %s to %s", holder, c.Holder(nodetest.VirtualIP))
				}
				repair()
				checkAllComplete(uploads, 8*time.Second)
			})
		})
	}
}

func TestNodeThatIsNotReadyAwaitsHolder(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		holder := startVIPSite(c, "")
		impaired := c.Others(holder)[0]
		impaired.Inject(simhost.Fault{Calls: simhost.Send, Protocol: "tcp", Port: 8080, Err: syscall.EHOSTUNREACH})
		awaitWithdrawal(c, impaired)
		uploads := startVIPUploads(c)
		replug := holder.Unplug()
		time.Sleep(8 * time.Second)
		if !slices.Contains(c.Holders(nodetest.VirtualIP), impaired) {
			c.T.Error("the address has not moved")
		}
		replug()
		checkAllComplete(uploads, 8*time.Second)
	})
}

func awaitWithdrawal(c *nodetest.Cluster, n *nodetest.Node) {
	c.T.Helper()
	c.AwaitWithin(15*time.Second, "the withdrawal", func() error {
		response := n.Get("/") // the node notices the fault by a request
		if n.Get("/ready") == "ready" {
			return errors.New(response)
		}
		return nil
	})
}

// The new process finds the address on the interface, and hears of one node before it knows the other.
func TestRestartedHolderKeepsConnectionsOfOthers(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		holder := startVIPSite(c, "distribute")
		late := c.Others(holder)[0]
		uploads := slices.DeleteFunc(startVIPUploads(c), func(r *longRequest) bool { return r.node == holder })
		repair := holder.Inject(simhost.Fault{Calls: simhost.Traffic, Peer: late.Machine, Protocol: "tcp", Hang: true})
		holder.Kill()
		holder.Launch()
		time.Sleep(1200 * time.Millisecond)
		repair()
		holder.AwaitStartup()
		checkAllComplete(uploads, 0)
	})
}

func TestNodeThatGivesUpItsTrafficKeepsRequests(t *testing.T) {
	t.Parallel()
	for name, strike := range map[string]func(*checkedSite, *nodetest.Node){
		"local check": func(s *checkedSite, n *nodetest.Node) { s.fail(n) },
		"descriptors": func(s *checkedSite, n *nodetest.Node) {
			n.Inject(acceptFailsOnPort80)
			n.Get("/")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodetest.Run(t, 2, func(c *nodetest.Cluster) {
				s := &checkedSite{readinessSite{Cluster: c}}
				s.pass(c.Nodes...)
				for _, n := range c.Nodes {
					n.MainConf = "local_check " + checkProgram + ";"
				}
				holder := startVIPSite(c, "")
				waiting := startVIPWait(c)
				time.Sleep(time.Second)
				strike(s, holder)
				awaitVIPMove(c, holder)
				if waiting.endsWithin(time.Second) {
					c.T.Fatalf("the request has ended at the move, with %.30q and the error %v", waiting.response, waiting.err)
				}
				if !waiting.endsWithin(time.Minute) || !strings.HasPrefix(waiting.response, "HTTP/1.1 200") {
					c.T.Errorf("the request has ended with %.30q and the error %v", waiting.response, waiting.err)
				}
			})
		})
	}
}

// The second address makes a survivor keep an offer of the dead node.
func TestPowerLossResetsClientsBesideSecondAddress(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		second := netip.MustParseAddr(nodetest.VirtualIP).Next()
		holder := startVIPSite(c, fmt.Sprintf("distribute prefer=n1; address %s/24 prefer=n2", second))
		var waiting []*longRequest
		for len(waiting) < 8 {
			if r := startVIPWait(c); r.node == holder {
				waiting = append(waiting, r)
			}
		}
		time.Sleep(1500 * time.Millisecond)
		holder.Unplug()
		go holder.Kill()
		time.Sleep(15 * time.Second)
		for _, r := range waiting {
			if !r.endsWithin(time.Millisecond) {
				c.T.Fatal("15s after the power cut, a client has got no reset")
			}
		}
	})
}

func TestNodeThatOthersReachIsNotAway(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		holder := startVIPSite(c, "distribute")
		unheard := c.Others(holder)[0]
		var waiting *longRequest
		for waiting == nil || waiting.node != unheard {
			waiting = startVIPWait(c)
		}
		time.Sleep(1500 * time.Millisecond)
		unheard.Inject(simhost.Fault{Calls: simhost.Send, Peer: holder.Machine, Hang: true})
		time.Sleep(20 * time.Second)
		if strings.Contains(holder.Log(), "has lost") {
			c.T.Error("the holder has given up the node's connections")
		}
	})
}
