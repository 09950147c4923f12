package harness

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
)

// RouterAS is the AS number of a Router.
const RouterAS = 65000

// Router is a host that forwards the clients' packets for routed addresses to the nodes. It learns its routes from BGP, or like a
// cloud provider from the nodes' hooks.
type Router struct {
	*network.Host
	cluster *Cluster
	dir     string
}

// NewRouter adds a router to the cluster's network, through which the clients reach the given networks.
func (c *Cluster) NewRouter(prefixes ...string) *Router {
	c.T.Helper()
	r := c.NewRouterOn(c.AddHost("router"))
	for _, prefix := range prefixes {
		c.Clients.IP(fmt.Sprintf("route add %s via %v", prefix, r.Addr))
	}
	return r
}

// NewRouterOn makes a host a router.
func (c *Cluster) NewRouterOn(host *network.Host) *Router {
	c.T.Helper()
	r := &Router{Host: host, cluster: c, dir: filepath.Join(c.Dir, host.Name+".router")}
	if err := os.Mkdir(r.dir, 0o755); err != nil {
		c.T.Fatal(err)
	}
	r.Forward()
	return r
}

// StartBIRD runs BIRD with the given "protocol bgp" blocks, which may use the template "weir".
func (r *Router) StartBIRD(protocols string) {
	t := r.cluster.T
	t.Helper()
	WriteTree(t, r.dir, map[string]string{"bird.conf": fmt.Sprintf(`
		log "%s/bird.log" all;
		router id %v;
		protocol device {}
		protocol kernel { ipv4 { export where source = RTS_BGP; }; merge paths on; }
		protocol kernel { ipv6 { export where source = RTS_BGP; }; merge paths on; }
		template bgp weir { local as %d; passive on; error wait time 1, 1; debug { states, routes }; }
		%s`, r.dir, r.Addr, RouterAS, protocols)})
	p, err := process.Start(process.Options{
		Name:    "bird",
		Program: program.Require(t, "bird"),
		Args:    []string{"-f", "-c", filepath.Join(r.dir, "bird.conf"), "-s", filepath.Join(r.dir, "bird.sock")},
		LogFile: filepath.Join(r.dir, "output"),
		Command: r.Command,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Stop(syscall.SIGKILL, Timeout) })
	if err := p.AwaitReady(t.Context(), Timeout, func() error { _, err := r.Birdc("show status"); return err }); err != nil {
		t.Fatal(err)
	}
}

// PeerWith returns BIRD's blocks for external sessions with the nodes, which have the AS number as.
func PeerWith(as uint32, nodes ...*Node) (protocols string) {
	for _, n := range nodes {
		protocols += fmt.Sprintf("protocol bgp %s from weir { neighbor %v as %d; ipv4 { import all; export none; }; }\n", n.Name, n.Host.Addr, as)
	}
	return protocols
}

// Birdc runs a command of BIRD's client.
func (r *Router) Birdc(command string) (string, error) {
	out, err := r.Command("birdc", "-s", filepath.Join(r.dir, "bird.sock"), command).CombinedOutput()
	return string(out), err
}

// BIRDLog returns BIRD's log, which has every change of a session or a route.
func (r *Router) BIRDLog() string {
	text, _ := os.ReadFile(filepath.Join(r.dir, "bird.log")) // it is empty until BIRD has started
	return string(text)
}

// NextHops returns the sorted gateways of the kernel's route to an address.
func (r *Router) NextHops(addr string) (hops []netip.Addr, err error) {
	family := "-4"
	if strings.Contains(addr, ":") {
		family = "-6"
	}
	out, err := r.Command("ip", "-json", family, "route", "show", addr).Output()
	if err != nil {
		return nil, err
	}
	type hop struct{ Gateway netip.Addr }
	var routes []struct {
		hop
		Nexthops []hop
	}
	err = json.Unmarshal(out, &routes)
	for _, route := range routes {
		for _, h := range append(route.Nexthops, route.hop) {
			if h.Gateway.IsValid() {
				hops = append(hops, h.Gateway)
			}
		}
	}
	slices.SortFunc(hops, netip.Addr.Compare)
	return hops, err
}

// CheckRoute returns an error unless the route to an address leads to exactly the given nodes.
func (r *Router) CheckRoute(addr string, nodes ...*Node) error {
	var want []netip.Addr
	for _, n := range nodes {
		want = append(want, n.Host.Addr)
	}
	slices.SortFunc(want, netip.Addr.Compare)
	got, err := r.NextHops(addr)
	if err == nil && !slices.Equal(got, want) {
		err = fmt.Errorf("the route to %s leads to %v, want %v", addr, got, want)
	}
	return err
}

// CloudHook writes a "run=" program that points the router's route at a node, and returns its path.
func (r *Router) CloudHook(n *Node) string {
	t := r.cluster.T
	t.Helper()
	path := r.hookPath(n)
	route := r.Command("ip", "route", "replace", `"$2"`, "via", n.Host.Addr.String())
	script := fmt.Sprintf("#!/bin/sh\necho \"$@\" >>%s.calls\n[ ! -e %[1]s.fails ] || { echo 'access denied' >&2; exit 1; }\nexec %s\n",
		path, strings.Join(route.Args, " "))
	syscall.ForkLock.RLock() // a concurrent fork would keep the file open for writing, so that it could not be executed
	defer syscall.ForkLock.RUnlock()
	if err := os.WriteFile(path, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

func (r *Router) hookPath(n *Node) string { return filepath.Join(r.dir, n.Name+".hook") }

// SetHookFails makes a node's CloudHook fail with the output "access denied", or work again.
func (r *Router) SetHookFails(n *Node, fails bool) {
	r.cluster.T.Helper()
	err := os.Remove(r.hookPath(n) + ".fails")
	if fails {
		err = os.WriteFile(r.hookPath(n)+".fails", nil, 0o644)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.cluster.T.Fatal(err)
	}
}

// HookCalls returns the arguments of each call of a node's CloudHook.
func (r *Router) HookCalls(n *Node) []string {
	text, _ := os.ReadFile(r.hookPath(n) + ".calls") // it does not exist before the first call
	return slices.Collect(strings.Lines(string(text)))
}
