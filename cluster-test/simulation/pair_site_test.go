package simulation

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
)

// pairSite is a pair with a virtual IP, a shared configuration and sticky sessions. /version responds with the name of the version.
type pairSite struct {
	*nodetest.Cluster
	voter, standby *nodetest.Node // at the start
	upstream       string
	users          []*nodetest.User
}

// pairOptions configures a pairSite.
type pairOptions struct {
	sticky  string // the default is stickyByCookie
	isCloud bool
}

// runPair starts a pair that serves the version "first". The voter has the address, and takes it back whenever it is ready.
func runPair(t *testing.T, o pairOptions, test func(p *pairSite)) {
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		c.LogLines = 40
		p := &pairSite{Cluster: c, voter: c.Nodes[0], standby: c.Nodes[1]}
		p.upstream = "upstream app { zone app 64k; " + addServerLines(c, "a", "b", "c") + cmp.Or(o.sticky, stickyByCookie) + " }"
		for _, n := range c.Nodes {
			n.EnablePowerCuts()
			n.MainConf = "shared_config { ports 80; }"
			n.DNS.SetHost("slow.test", 1, c.Network.Gateway.Addr.String())
			c.ClusterLines = "address " + nodetest.VirtualIP + "/24 prefer=n1;"
			if o.isCloud {
				c.ClusterLines = "address " + nodetest.VirtualIP + " prefer=n1 mode=cloud run=" + n.CloudHook() + ";"
			}
		}
		c.Start("")
		if c.Leader() != p.voter {
			p.voter.MustRun("cluster", "transfer")
		}
		p.apply(p.voter, "first")
		time.Sleep(12 * time.Second) // the votes settle, and both nodes save their state
		p.awaitVersion("first")
		p.logIn()
		test(p)
	})
}

// writeSite writes a version on a node. Loading it needs a DNS lookup.
func (p *pairSite) writeSite(n *nodetest.Node, version string) (path string) {
	const format = `http { access_log off; %s upstream spare { zone spare 64k; server slow.test; server 192.0.2.1; }
		keyval_zone zone=flags:64k sync; keyval $arg_key $flag zone=flags;
		server { listen 80; location = /version { return 200 %s; } location /api { api write=on; } location / { proxy_pass http://app; } } }`
	return n.WriteFile("site.conf", fmt.Sprintf(format, p.upstream, version))
}

func (p *pairSite) apply(n *nodetest.Node, version string) {
	p.T.Helper()
	n.MustRun("config", "apply", p.writeSite(n, version), "--watch", "1s")
}

func (p *pairSite) logIn() { p.users = append(p.users, logInThroughNode(p.Cluster, p.Running()[0])...) }

// checkLogins is like CheckLogins, without the connections from before a power cut.
func (p *pairSite) checkLogins() {
	p.T.Helper()
	for _, u := range p.users {
		u.Close()
	}
	p.Must(p.CheckLogins(p.users))
}

// request returns the version that an address serves, or soon an error.
func (p *pairSite) request(addr string) string {
	u := nodetest.NewUserOn(p.Clients, 200*time.Millisecond)
	defer u.Close()
	return u.Get(addr, "/version")
}

// awaitVersion waits until the virtual IP serves a version.
func (p *pairSite) awaitVersion(want string) {
	p.T.Helper()
	p.AwaitWithin(5*time.Second, "the address to serve "+want, func() error {
		if got := p.request(nodetest.VirtualIP); got != want {
			return fmt.Errorf("got %q from %v", got, p.Holders(nodetest.VirtualIP))
		}
		return nil
	})
}

var pairRecoveryCommand = regexp.MustCompile(`run \\?"weir (cluster recover --cluster-id [0-9a-f]{32})\\?" on n\d, but only if n\d is off`)

// recoverOn runs the command that the error of a change names.
func (p *pairSite) recoverOn(n *nodetest.Node) {
	p.T.Helper()
	p.Await("the loss of the quorum", func() error { // until then, a change may be sent to the leader, and its outcome is unknown
		if _, output := n.Run("status"); !strings.Contains(output, "no quorum") {
			return errors.New(output)
		}
		return nil
	})
	exitCode, output := n.Run("upstream", "down", "spare", "192.0.2.1:80")
	match := pairRecoveryCommand.FindStringSubmatch(output)
	if exitCode != 4 || match == nil {
		p.T.Fatalf("exit code %d: %s", exitCode, output)
	}
	n.MustRun(strings.Fields(match[1])...)
}

// lengthenLog commits changes that the other node misses, so that the indexes of n stay ahead of the recovered ones.
func (p *pairSite) lengthenLog(n *nodetest.Node) {
	for i := range 60 {
		n.MustRun("keyval", "set", "flags", "lost", fmt.Sprint(i))
	}
}

// expectOnly requests the version from some addresses until stop is called. Each response must be want.
func (p *pairSite) expectOnly(want string, addrs ...string) (stop func()) {
	done := make(chan struct{})
	var clients sync.WaitGroup
	for _, addr := range addrs {
		clients.Go(func() {
			for {
				got := p.request(addr)
				if got != want && !strings.Contains(got, " ") { // an error has several words
					p.T.Errorf("%s: %s serves %q, want %q", time.Now().Format(time.StampMilli), addr, got, want)
					return
				}
				select {
				case <-done:
					return
				case <-time.After(50 * time.Millisecond):
				}
			}
		})
	}
	return func() {
		close(done)
		clients.Wait()
	}
}

// slowDown delays a node's Raft log and the loading of a version, so that it has time to serve an outdated one.
func (p *pairSite) slowDown(n *nodetest.Node) (repair func()) {
	repairDisk := n.Disk.Slow(400 * time.Millisecond)
	repairDNS := n.Inject(simhost.Fault{Calls: simhost.Send, Port: 53, Delay: 400 * time.Millisecond})
	return func() {
		repairDisk()
		repairDNS()
	}
}

// start starts a node, and checks that it rejoins without ever serving another version than want.
func (p *pairSite) start(n *nodetest.Node, want string) {
	p.T.Helper()
	defer p.expectOnly(want, n.Addr.String(), nodetest.VirtualIP)()
	defer p.slowDown(n)()
	n.Start()
	p.awaitRejoin(want)
}

// awaitRejoin waits until both nodes are healthy and serve a version, and checks the logins and that both accept changes.
func (p *pairSite) awaitRejoin(want string) {
	p.T.Helper()
	p.AwaitWithin(30*time.Second, "both nodes to serve "+want, func() error {
		got := []string{p.request(p.voter.Addr.String()), p.request(p.standby.Addr.String())}
		if !slices.Equal(got, []string{want, want}) {
			return fmt.Errorf("got %q", got)
		}
		return nil
	})
	for _, n := range p.Running() {
		awaitExactProblems(p.Cluster, n)
		n.MustRun("keyval", "set", "flags", "rejoined", n.Name)
	}
	p.Holder(nodetest.VirtualIP)
	p.awaitVersion(want)
	p.checkLogins()
}
