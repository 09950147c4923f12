package simulation

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
)

// keepLimit is how long a drain or a graceful shutdown keeps the connections of a virtual IP.
const keepLimit = 30 * time.Second

// startVIPSite starts a cluster whose virtual IP has further parameters, and returns the holder.
func startVIPSite(c *nodetest.Cluster, parameters string) *nodetest.Node {
	c.ClusterLines = "address " + nodetest.VirtualIP + "/24 " + parameters + ";"
	for _, n := range c.Nodes {
		n.ShutdownTimeout = "1m"
	}
	c.Start("upstream app { zone app 64k; server " + c.AddBackend("a").Addr + "; }" + nodetest.ProxyToApp)
	time.Sleep(5 * time.Second)
	return c.Holder(nodetest.VirtualIP)
}

// longRequest is a request to the virtual IP that is in progress.
type longRequest struct {
	cluster *nodetest.Cluster
	conn    net.Conn
	node    *nodetest.Node // that has the connection

	ended    chan struct{} // closed after the next three fields are set
	endedAt  time.Time
	response string
	err      error
}

func startLongRequest(c *nodetest.Cluster, head string) *longRequest {
	c.T.Helper()
	conn, err := c.Clients.Dial(c.T.Context(), "tcp", nodetest.VirtualIP+":80")
	c.Must(err)
	r := &longRequest{cluster: c, conn: conn, ended: make(chan struct{})}
	for _, n := range c.Nodes {
		if slices.Contains(n.Connections(netip.MustParseAddr(nodetest.VirtualIP)), conn.LocalAddr().(*net.TCPAddr).AddrPort()) {
			r.node = n
		}
	}
	_, err = io.WriteString(conn, head+"\r\nHost: site\r\nConnection: close\r\n\r\n")
	c.Must(err)
	go func() {
		defer close(r.ended)
		response, err := io.ReadAll(conn)
		r.endedAt = time.Now()
		r.response = string(response)
		r.err = err
	}()
	return r
}

// startVIPUpload starts a request that sends a chunk each second until checkCompletes.
func startVIPUpload(c *nodetest.Cluster) *longRequest {
	c.T.Helper()
	r := startLongRequest(c, "POST / HTTP/1.1\r\nTransfer-Encoding: chunked")
	go func() {
		for {
			select {
			case <-r.ended:
				return
			case <-time.After(time.Second):
				_, _ = io.WriteString(r.conn, "1\r\nx\r\n") // the reader gets any error
			}
		}
	}()
	time.Sleep(10 * time.Millisecond)
	return r
}

// startVIPWait starts a request whose client sends nothing more.
func startVIPWait(c *nodetest.Cluster) *longRequest {
	c.T.Helper()
	return startLongRequest(c, "GET /slow?50s HTTP/1.1")
}

func (r *longRequest) endsWithin(limit time.Duration) bool {
	select {
	case <-r.ended:
		return true
	case <-time.After(limit):
		return false
	}
}

// checkCompletes ends an upload.
func (r *longRequest) checkCompletes() {
	r.cluster.T.Helper()
	_, _ = io.WriteString(r.conn, "0\r\n\r\n") // the reader gets any error
	if !r.endsWithin(5 * time.Second) {
		r.cluster.T.Fatalf("the upload through %s gets no response", r.node)
	}
	if !strings.HasPrefix(r.response, "HTTP/1.1 200") {
		r.cluster.T.Fatalf("the upload through %s has ended at %v with %.30q and the error %v", r.node, r.endedAt, r.response, r.err)
	}
}

// awaitVIPMove returns the holder once that is another node.
func awaitVIPMove(c *nodetest.Cluster, from *nodetest.Node) (to *nodetest.Node) {
	c.T.Helper()
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if holders := c.Holders(nodetest.VirtualIP); len(holders) > 0 && holders[0] != from {
			return holders[0]
		}
	}
	c.T.Fatalf("the address stays on %s", from)
	return nil
}

// drainHolder returns the next holder, without waiting for the connections.
func drainHolder(c *nodetest.Cluster) *nodetest.Node {
	c.T.Helper()
	holder := c.Holder(nodetest.VirtualIP)
	holder.MustRun("node", "drain", "--timeout", "0")
	return awaitVIPMove(c, holder)
}

func TestDrainAndShutdownKeepConnectionsFor30Seconds(t *testing.T) {
	t.Parallel()
	for name, leave := range map[string]func(*nodetest.Node){
		"drain":    func(n *nodetest.Node) { n.Run("node", "drain") },
		"shutdown": (*nodetest.Node).Quit,
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, 2, func(c *nodetest.Cluster) {
				holder := startVIPSite(c, "")
				short := startVIPUpload(c)
				endless := startVIPUpload(c)
				began := time.Now()
				left := make(chan struct{})
				go func() {
					defer close(left)
					leave(holder)
				}()
				successor := awaitVIPMove(c, holder)
				if later := startVIPUpload(c); later.node != successor {
					c.T.Errorf("a new connection goes to %s, want %s", later.node, successor)
				}
				time.Sleep(keepLimit - 5*time.Second)
				short.checkCompletes()
				if !endless.endsWithin(time.Until(began.Add(keepLimit + time.Second))) {
					c.T.Errorf("the connection is still open after %v", time.Since(began))
				} else if kept := endless.endedAt.Sub(began); kept < keepLimit {
					c.T.Errorf("the connection has ended after %v: %v", kept, endless.err)
				}
				<-left
			})
		})
	}
}

func TestMoveClosesConnectionsIfKeepingIsOff(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		startVIPSite(c, "keep_connections=off")
		upload := startVIPUpload(c)
		drainHolder(c)
		if !upload.endsWithin(2 * time.Second) {
			c.T.Error("the connection is still open")
		}
	})
}

func TestMoveBackKeepsConnectionsWithoutLimit(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		preferred := startVIPSite(c, "prefer=n1")
		substitute := drainHolder(c)
		upload := startVIPUpload(c)
		preferred.MustRun("node", "up")
		awaitVIPMove(c, substitute)
		time.Sleep(5 * time.Minute)
		upload.checkCompletes()
		time.Sleep(2 * time.Second)
		if addrs, _ := substitute.Shell.InterfaceAddrs(); strings.Contains(fmt.Sprint(addrs), nodetest.VirtualIP) {
			c.T.Errorf("after its last connection, %s has %v", substitute, addrs)
		}
	})
}

func TestSecondMoveKeepsConnectionsOfBothEarlierHolders(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		startVIPSite(c, "")
		first := startVIPUpload(c)
		drainHolder(c)
		second := startVIPUpload(c)
		drainHolder(c)
		time.Sleep(10 * time.Second)
		first.checkCompletes()
		second.checkCompletes()
	})
}

func TestRemainingConnectionsNeedNeitherClusterNetworkNorQuorum(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		preferred := startVIPSite(c, "prefer=n1")
		substitute := drainHolder(c)
		upload := startVIPUpload(c)
		preferred.MustRun("node", "up")
		awaitVIPMove(c, substitute)
		time.Sleep(time.Second)
		for _, n := range c.Nodes {
			for _, other := range c.Others(n) {
				n.Inject(simhost.Fault{Calls: simhost.Send, Peer: other.Machine, Protocol: "tcp", Hang: true})
				n.Inject(simhost.Fault{Calls: simhost.Send, Peer: other.Machine, Protocol: "udp", Hang: true})
			}
		}
		time.Sleep(40 * time.Second)
		upload.checkCompletes()
	})
}

func TestLateNodeGetsShareOfDistributedAddress(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		startVIPSite(c, "distribute")
		startUploads := func(count int) (uploads []*longRequest, shares map[*nodetest.Node]int) {
			shares = map[*nodetest.Node]int{}
			for i := range count {
				uploads = append(uploads, startVIPUpload(c))
				shares[uploads[i].node]++
			}
			return uploads, shares
		}
		older, _ := startUploads(20)
		c.AddNode().Start()
		time.Sleep(5 * time.Second)
		newer, shares := startUploads(60)
		if len(shares) != 3 {
			c.T.Errorf("the nodes have these connections: %v", shares)
		}
		for _, upload := range slices.Concat(older, newer) {
			upload.checkCompletes()
		}
	})
}
