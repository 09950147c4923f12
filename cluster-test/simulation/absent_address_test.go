package simulation

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/servers"
)

// scaledPool is an upstream "app" whose servers are SRV targets.
type scaledPool struct {
	*nodetest.Cluster
	backends []*nodetest.Backend
}

// runScaledPool runs test on a cluster, or with 0 nodes on a standalone node.
func runScaledPool(t *testing.T, nodes int, directives string, test func(p *scaledPool)) {
	nodetest.Run(t, nodes, func(c *nodetest.Cluster) {
		p := &scaledPool{Cluster: c}
		for _, name := range []string{"a", "b", "c", "d"} {
			p.backends = append(p.backends, c.AddBackend(name))
		}
		c.SetSRV(appSRVName, p.backends...)
		http := "resolver " + nodetest.NameServer + " valid=1s; upstream app { zone app 64k; server app.test service=http resolve; " +
			directives + " }" + nodetest.ProxyToApp
		if nodes == 0 {
			c.AddNode().HTTP = http
			c.Nodes[0].Start()
		} else {
			c.Start(http)
		}
		c.AwaitBackends("a b c d")
		test(p)
	})
}

func (p *scaledPool) overrides() []servers.Override {
	var status struct{ Overrides []servers.Override }
	_, output := p.Running()[0].Run("status", "-o", "json")
	p.Must(json.Unmarshal([]byte(output), &status))
	return status.Overrides
}

func (p *scaledPool) checkAdminStates(want ...*nodetest.Backend) error {
	list := p.overrides()
	if !slices.EqualFunc(list, want, func(o servers.Override, b *nodetest.Backend) bool { return o.Server == b.Addr }) {
		return fmt.Errorf("the overrides are %+v, want those of %q", list, backendNames(want))
	}
	return nil
}

func (p *scaledPool) restartAll() {
	for _, n := range p.Nodes {
		n.Stop()
	}
	for _, n := range p.Nodes {
		n.Launch()
	}
	for _, n := range p.Nodes {
		n.AwaitStartup()
	}
}

func TestAbsentAddressesShareOneLine(t *testing.T) {
	t.Parallel()
	runScaledPool(t, 0, "", func(p *scaledPool) {
		n := p.Nodes[0]
		for _, b := range p.backends[1:] {
			n.MustRun("upstream", "drain", "app", b.Addr)
		}
		p.SetSRV(appSRVName, p.backends[:2]...)
		time.Sleep(30 * time.Second)
		p.Must(p.checkAdminStates(p.backends[1:]...))
		logSize := len(n.Log())
		p.restartAll()
		time.Sleep(time.Second)
		const summary = `2 addresses that are absent from discovery have an admin state; "weir upstream reset --absent" clears them`
		for _, text := range []string{n.MustRun("status"), n.Log()[logSize:]} {
			listsOnlyPresent := strings.Count(text, ": admin state drain") == 1 && strings.Contains(text, p.backends[1].Addr+": admin state drain")
			if strings.Count(text, summary) != 1 || !listsOnlyPresent {
				t.Errorf("want one line for the absent addresses, and one for the other:\n%s", text)
			}
		}
		if list := n.MustRun("upstream", "list"); strings.Count(list, ": admin state drain") != 3 {
			t.Errorf("want a line for each address:\n%s", list)
		}

		repair := n.DNS.FailAll()
		p.restartAll()
		p.Must(checkCommandResult(n, 1, "cannot tell which addresses have left", "upstream", "reset", "--absent"))
		repair()
		p.AwaitBackends("a")
		p.Must(checkCommandResult(n, 2, "usage: weir upstream reset", "upstream", "reset"))
		p.Must(checkCommandResult(n, 0, p.backends[3].Addr+" reset", "upstream", "reset", "--absent"))
		p.Must(checkCommandResult(n, 0, "nothing to reset", "upstream", "reset", "app", "--absent"))
		p.Must(p.checkAdminStates(p.backends[1]))
	})
}

func TestDrainUntilGoneEndsWithAddress(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name       string
		nodes      int
		directives string
	}{
		{"standalone", 0, ""},
		{"drain_removed", 0, "sticky cookie srv; drain_removed 1h;"},
		{"cluster", 3, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			runScaledPool(t, test.nodes, test.directives, checkDrainUntilGone)
		})
	}
}

func checkDrainUntilGone(p *scaledPool) {
	n := p.Nodes[0]
	kept, ending := p.backends[2], p.backends[3]
	p.Must(checkCommandResult(n, 1, `must be an address that "resolve" or "discovery" has found`, "upstream", "drain", "app", "app.test", "--until-gone"))
	n.MustRun("upstream", "drain", "app", kept.Addr, "--until-gone")
	n.MustRun("upstream", "drain", "app", kept.Addr) // it replaces the first
	n.MustRun("upstream", "drain", "app", ending.Addr, "--until-gone", "--reason", "scale-in")
	p.AwaitBackends("a b")

	for _, name := range []string{ending.HostName(), appSRVName} {
		p.ChangeDNS(func(view *dnstest.Server) {
			failLookups(view, name, dnstest.Response{Rcode: dnstest.ServerFailure})
			view.On(name, "SRV", dnstest.Response{Rcode: dnstest.ServerFailure})
		})
		p.restartAll()
		time.Sleep(20 * time.Second)
		p.Must(p.checkAdminStates(kept, ending))
	}

	p.ChangeDNS(func(view *dnstest.Server) { setAddresses(view, ending.HostName(), ending) })
	p.SetSRV(appSRVName, p.backends[:2]...)
	p.AwaitWithin(time.Minute, "the end of the drain", func() error { return p.checkAdminStates(kept) })
	p.Must(checkCommandResult(n, 0, "the address has left discovery", "upstream", "history"))
	p.SetSRV(appSRVName, p.backends...)
	p.AwaitBackends("a b d")
}

func TestDrainUntilGoneNeedsAllNodesButNotLeader(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	runScaledPool(t, 3, "", func(p *scaledPool) {
		ending := p.backends[3]
		leader := p.Leader()
		leader.MustRun("upstream", "drain", "app", ending.Addr, "--until-gone")
		reload := func(n *nodetest.Node, from, to string) {
			n.HTTP = strings.Replace(n.HTTP, from, to, 1)
			n.WriteConf()
			n.MustRun("-s", "reload")
		}
		p.SetSRV("_http._tcp.other.test", p.backends[0])
		follower := p.Follower()
		reload(follower, "app.test", "other.test")
		time.Sleep(time.Minute)
		p.Must(p.checkAdminStates(ending))

		reload(follower, "other.test", "app.test")
		reload(leader, "server app.test", "server broken.test service=http resolve; server app.test")
		p.ChangeDNS(func(view *dnstest.Server) {
			view.On("_http._tcp.broken.test", "SRV", dnstest.Response{Rcode: dnstest.ServerFailure})
		})
		p.SetSRV(appSRVName, p.backends[:3]...)
		p.AwaitWithin(time.Minute, "the end of the drain", func() error { return p.checkAdminStates() })
	})
}
