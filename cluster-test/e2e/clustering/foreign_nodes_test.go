package clustering

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestClusterRejectsForeignNodes checks that foreign nodes and traffic are rejected and logged, with no other effect.
func TestClusterRejectsForeignNodes(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	startedAt := time.Now()
	c := harness.NewCluster(t, 3)
	c.StartWithApps("")
	c.LoginClients(6).RunDuring(c, func() {
		for _, tt := range []struct {
			name         string
			alter        func(n *harness.Node)
			here, theirs string // expected in the cluster's log, and on the intruder
		}{
			{
				"secret",
				func(n *harness.Node) { n.Secret = filepath.Join(c.Dir, "other"); c.Keygen(n.Secret) },
				"cluster secret or cluster name differs",
				"has a different cluster secret",
			},
			{"cluster", func(n *harness.Node) { n.ClusterName = "library" }, "wrong or missing cluster name", `remote node is in cluster "shop"`},
			{"name", func(n *harness.Node) { n.ConfiguredName = "n2" }, "", `node name "n2" is already in use`},
		} {
			n := c.StartIntruder(tt.name, tt.alter)
			n.AwaitRejected(tt.theirs)
			c.Await("the refusal of another "+tt.name, func() error { return harness.CheckLogged(tt.here, c.Nodes...) })
			if s, err := n.Client().Status(t.Context()); err != nil || s.Cluster.Quorum {
				t.Errorf("with another %s: %+v, %v", tt.name, s.Cluster, err)
			}
			n.Kill()
		}
		sendGarbage(c)
		c.Await("the refusal of garbage", func() error { return harness.CheckLogged("rejected traffic from", c.Nodes...) })
	})
	c.AwaitFormed()
	c.AwaitHealthy()
	const perMinute = 12 // per node
	most := perMinute * (1 + int(time.Since(startedAt).Minutes()))
	for _, n := range c.Nodes {
		if lines := strings.Count(n.Log(), "rejected traffic from"); lines > most {
			t.Errorf("%s has logged %d refusals:\n%s", n.Name, lines, n.Log())
		}
		if strings.Contains(n.Log(), "[alert]") || strings.Contains(n.Log(), "[emerg]") {
			t.Errorf("%s:\n%s", n.Name, n.Log())
		}
	}
}

// TestClusterDataRolledBack checks that a node with an old data directory, as from a backup, is rejected because it
// could vote twice. It must accept no clients, since it would route them by stale state. The other nodes lose nothing.
func TestClusterDataRolledBack(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	c.StartWithApps("upstream many { zone many 1m; server 127.0.0.1:1; }")
	n := c.Nodes[2]
	n.Quit()
	probes := harness.FreeAddress(t)
	n.HTTP += fmt.Sprintf(" server { listen %s; location = /ready { ready; } location = /live { live; } }", probes)
	n.WriteConf()
	fetch := func(path string) string {
		resp, err := http.Get("http://" + probes + path)
		if err != nil {
			return err.Error()
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		return fmt.Sprint(resp.StatusCode, " ", strings.TrimSpace(string(text)), err)
	}
	backup := filepath.Join(c.Dir, "backup")
	if err := os.CopyFS(backup, os.DirFS(n.Path("data"))); err != nil {
		t.Fatal(err)
	}
	n.Start()
	c.AwaitFormed()
	if got := fetch("/ready"); got != "200 ready<nil>" {
		t.Errorf("/ready of a serving node = %s, want 200", got)
	}
	want := []string{"10.0.0.1:80", "10.0.0.2:80"}
	for _, server := range want {
		n.CLI("upstream", "add", "many", server)
	}
	n.Quit()
	if err := os.RemoveAll(n.Path("data")); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(backup, n.Path("data")); err != nil {
		t.Fatal(err)
	}
	n.Launch()
	n.AwaitRejected("was restored from an old copy")
	c.AwaitProblem("raft_stopped/n3", "was restored from an old copy", c.Nodes...)
	if ready, live := fetch("/ready"), fetch("/live"); ready != "503 refused by the cluster<nil>" || !strings.HasPrefix(live, "200 ") {
		t.Errorf("probes of a rejected node: %s; %s; want 503 and 200", ready, live)
	}
	one := c.Nodes[0]
	one.CLI("cluster", "keys", "rotate", "sticky")
	c.Await("a new key in use, for which the refused node is not waited", func() error {
		if status := one.CLI("cluster", "status"); !strings.Contains(status, " retiring, ") {
			return errors.New(status)
		}
		return nil
	})
	ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
	defer cancel()
	for _, n := range c.Nodes[:2] {
		c.Await("all that was acknowledged on "+n.Name, func() error { return n.CheckAddedServers(ctx, "many", want) })
	}
	n.Kill()
	one.CLI("cluster", "remove", "n3")
	c.AwaitHealthy()
}

// sendGarbage sends invalid data to all ports of the nodes.
func sendGarbage(c *harness.Cluster) {
	c.T.Helper()
	noise := make([]byte, 100<<10)
	for i := range noise {
		noise[i] = byte(rand.Uint32())
	}
	for _, n := range c.Nodes {
		at := netip.MustParseAddrPort(n.Listen)
		for _, network := range []string{"udp", "tcp", "next tcp"} {
			to := at
			if rest, next := strings.CutPrefix(network, "next "); next {
				network = rest
				to = netip.AddrPortFrom(at.Addr(), at.Port()+1)
			}
			for _, words := range [][]byte{noise[:1200], noise, []byte("GET / HTTP/1.1\r\nHost: a\r\n\r\n"), {0}, bytes.Repeat([]byte{0xff}, 1000)} {
				conn, err := net.Dial(network, to.String())
				if err != nil {
					c.T.Fatal(err)
				}
				_, _ = conn.Write(words[:min(len(words), 60000)]) // the node may already have closed the connection
				conn.Close()
			}
		}
	}
}
