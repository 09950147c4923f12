package scenarios

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

func (f *vipCluster) awaitTrue(what string, done func() bool) {
	f.t.Helper()
	f.await(what, func() error {
		if !done() {
			return errors.New("not yet")
		}
		return nil
	})
}

// startUnwatchedVIPCluster starts nodes with a virtual IP and no client, and returns the node that holds it.
func startUnwatchedVIPCluster(t *testing.T, nodes int) (*vipCluster, *vipNode) {
	t.Helper()
	testtier.Slow(t)
	f := &vipCluster{t: t, dir: t.TempDir(), net: network.New(t, "10.77.0.0/24"), vip: "10.77.0.20"}
	f.clusterConf = "address 10.77.0.20/24;"
	f.startAll(nodes)
	for _, n := range f.nodes {
		f.awaitTrue(n.Name+" knows all nodes as members", func() bool { // they are admitted only after the bootstrap
			list, _ := f.cli(n, "cluster", "members", "-o", "json") // an error leaves the list empty
			return strings.Count(list, `"member"`) == nodes
		})
	}
	holds := func(n *vipNode) bool { return n.hasAddr(f.vip) }
	f.awaitTrue("a node holds the address", func() bool { return slices.ContainsFunc(f.nodes, holds) })
	return f, f.nodes[slices.IndexFunc(f.nodes, holds)]
}

// upgradeWithAddress adds a virtual IP to a node's configuration and replaces its process.
func (f *vipCluster) upgradeWithAddress(n *vipNode, addr string) {
	f.t.Helper()
	file := filepath.Join(f.dir, n.Name+".conf")
	text, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(file, []byte(strings.Replace(string(text), "address ", "address "+addr+"/24; address ", 1)), 0o644)
	}
	if err != nil {
		f.t.Fatal(err)
	}
	f.run(n.Host, testbuild.Weir(f.t), "upgrade", "--watch", "1s", "-c", file)
	pid := harness.ReadPIDFile(filepath.Join(f.dir, n.Name+".pid"))
	f.t.Cleanup(func() { syscall.Kill(pid, syscall.SIGKILL) })
}

func TestClientsReachOtherNodeAfterHolderIsKilled(t *testing.T) {
	testtier.Smoke(t)
	t.Parallel()
	f, holder := startUnwatchedVIPCluster(t, 3)
	client := &http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true, DialContext: f.client.Dial}}
	isServedBy := func(n *vipNode) bool {
		name, _ := harness.GetBody(t.Context(), client, "http://"+f.vip)
		return name == n.Name
	}
	f.awaitTrue("the holder serves the address", func() bool { return isServedBy(holder) })
	holder.killAll()
	holder.Unplug()
	f.awaitTrue("another node serves the address", func() bool { return slices.ContainsFunc(f.nodes, isServedBy) })
}

func TestAddedVirtualIPGoesToNodeWithoutOne(t *testing.T) {
	t.Parallel()
	const added = "10.77.0.21"
	f, holder := startUnwatchedVIPCluster(t, 2)
	other := f.nodes[1-slices.Index(f.nodes, holder)]
	f.upgradeWithAddress(holder, added)
	f.awaitTrue("the only node with the new address holds it", func() bool { return holder.hasAddr(added) })
	f.upgradeWithAddress(other, added)
	f.awaitTrue("the new address moves", func() bool { return other.hasAddr(added) })
	if !holder.hasAddr(f.vip) {
		t.Errorf("%s has lost the first address", holder.Name)
	}
}

func TestGracefulShutdownRefusesNoClientOfVirtualIP(t *testing.T) {
	t.Parallel()
	f, holder := startUnwatchedVIPCluster(t, 2)
	var connected, refused atomic.Int64
	var stop atomic.Bool
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop.Store(true)
	for range 4 {
		clients.Go(func() {
			for !stop.Load() {
				conn, err := f.client.Dial(t.Context(), "tcp", f.vip+":80")
				if err == nil {
					connected.Add(1)
					conn.Close()
				} else if errors.Is(err, syscall.ECONNREFUSED) {
					refused.Add(1)
				}
				sleepCtx(t.Context(), time.Millisecond)
			}
		})
	}
	f.awaitTrue("clients connect", func() bool { return connected.Load() > 10 })
	holder.cmd.Process.Signal(syscall.SIGQUIT)
	<-holder.done
	before := connected.Load()
	f.awaitTrue("clients connect to the other node", func() bool { return connected.Load() > before+10 })
	if n := refused.Load(); n > 0 {
		t.Errorf("%d connections were refused", n)
	}
}

// A node that knows no members would count as a majority, and so outrank the last node of a cluster without a quorum.
func TestJoiningNodeLeavesVirtualIPToMemberWithoutQuorum(t *testing.T) {
	t.Parallel()
	f, _ := startUnwatchedVIPCluster(t, 3)
	last := f.nodes[0]
	for _, n := range f.nodes[1:] {
		n.killAll()
	}
	f.awaitTrue("the last node holds the address", func() bool { return last.hasAddr(f.vip) })
	joining := &vipNode{Host: f.addHost("lb4", 4), clusterConf: fmt.Sprintf("address %s/24 prefer=lb4;", f.vip)}
	f.start(joining)
	f.awaitServing(joining)
	for end := time.Now().Add(3 * time.Second); time.Now().Before(end); sleepCtx(t.Context(), 20*time.Millisecond) {
		if joining.hasAddr(f.vip) {
			t.Fatal("the joining node has taken the address")
		}
	}
}
