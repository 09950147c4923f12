package clustering

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestUpgradesKeepMaxConns saturates a server through all nodes while each is upgraded, the load coordinator included.
func TestUpgradesKeepMaxConns(t *testing.T) {
	testtier.Slow(t)
	var active atomic.Int32
	var wasFull atomic.Bool
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		defer active.Add(-1)
		switch n := active.Add(1); {
		case n > 2:
			t.Errorf("the server has %d requests", n)
		case n == 2:
			wasFull.Store(true)
		}
		time.Sleep(50 * time.Millisecond) // the work of a request
		fmt.Fprint(w, "app")
	}))
	defer backend.Close()
	c := harness.NewCluster(t, 3)
	c.Configure(fmt.Sprintf(`upstream app { zone app 64k sync; server %s max_conns=2; queue 10; }
		server { listen LISTEN; location / { proxy_pass http://app; } }`, backend.Listener.Addr()))
	c.Start()
	c.AwaitHealthy()
	var clients sync.WaitGroup
	var stop atomic.Bool
	defer clients.Wait()
	defer stop.Store(true)
	for i := range 6 {
		clients.Go(func() {
			for n := c.Nodes[i%3]; !stop.Load() && !t.Failed(); {
				if got, err := n.Fetch("", "/"); got != "app" {
					t.Errorf("a client of %s gets %q, %v", n.Name, got, err)
				}
			}
		})
	}
	for _, n := range c.Nodes {
		n.Upgrade()
		c.AwaitFormed()
	}
	wasFull.Store(false)
	c.Await("both slots in use", func() error {
		if !wasFull.Load() {
			return fmt.Errorf("the server has %d requests", active.Load())
		}
		return nil
	})
}

// TestStreamSessionsShareSlots moves the only slot of a server between TCP and UDP sessions of two nodes.
func TestStreamSessionsShareSlots(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 2)
	primary := harness.FreeAddress(t)
	backup := harness.FreeAddress(t)
	fronts := []string{harness.FreeAddress(t), harness.FreeAddress(t)}
	servers := fmt.Sprintf("server { listen %s; listen %[1]s udp; return primary; } server { listen %s; listen %[2]s udp; return backup; }",
		primary, backup)
	for i, n := range c.Nodes {
		n.MainConf = fmt.Sprintf(`stream { upstream app { zone app 64k sync; server %s max_conns=1; server %s backup; }
			server { listen %s; listen %[3]s udp; proxy_pass app; proxy_half_close on; proxy_responses 1; } %s }`, primary, backup, fronts[i], servers)
		servers = ""
	}
	c.Configure("server { listen LISTEN; }")
	c.Start()
	await := func(network, addr, want string) (conn net.Conn) {
		c.Await(network+" session with "+want, func() (err error) {
			conn, err = dialAndExpect(network, addr, want)
			return err
		})
		return conn
	}
	for i, front := range fronts {
		other := fronts[1-i]
		held := await("tcp", front, "primary")
		await("tcp", other, "backup").Close()
		await("udp", other, "backup").Close()
		held.Close()
		await("udp", other, "primary").Close()
	}
}

func dialAndExpect(network, addr, want string) (net.Conn, error) {
	conn, err := net.Dial(network, addr)
	if err != nil {
		return nil, err
	}
	_ = conn.SetDeadline(time.Now().Add(harness.Timeout)) // if it fails, so does the read
	if network == "udp" {
		fmt.Fprint(conn, "hello")
	}
	response := make([]byte, 16)
	n, err := conn.Read(response)
	if string(response[:n]) != want {
		conn.Close()
		return nil, fmt.Errorf("got %q: %w", response[:n], err)
	}
	return conn, nil
}
