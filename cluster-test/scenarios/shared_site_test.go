package scenarios

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/node/failover/steering"
)

// sharedSite is three nodes and a backend in one subnet, with a router between them and the clients. The nodes have strict reverse path
// filters, and a firewall that forwards nothing and drops the packets of unknown connections.
type sharedSite struct {
	*harness.Cluster
	addr     netip.Addr
	subnet   *network.Network
	router   *harness.Router
	numDials atomic.Int64
}

const statefulFirewall = `flush ruleset
table inet firewall {
	chain early { type filter hook prerouting priority mangle; meta l4proto tcp ct state invalid drop; }
	chain input {
		type filter hook input priority 0; policy drop;
		ct state established,related accept
		meta l4proto { icmp, ipv6-icmp, udp } accept
		tcp flags & (syn | ack | fin | rst) == syn accept
	}
	chain forward { type filter hook forward priority 0; policy drop; }
}
`

// newSharedSite prepares the nodes, which serve addr on TCP port 80, by HTTP/3, and on UDP port 53. If isBound, they listen only there.
func newSharedSite(t *testing.T, addr string, isBound bool) *sharedSite {
	return newSharedSiteWith(t, addr, isBound, (*network.Network).Host)
}

// newSharedSiteWith is like newSharedSite. firstHost creates the machine of n1.
func newSharedSiteWith(t *testing.T, addr string, isBound bool, firstHost func(*network.Network, string, string) *network.Host) *sharedSite {
	s := &sharedSite{Cluster: harness.NewClusterIn(t, network.New(t, "10.77.0.0/24"), 0), addr: netip.MustParseAddr(addr)}
	s.AwaitRequestsAtShutdown = true
	s.subnet = network.New(t, "10.77.1.0/24")
	s.router = s.NewRouter("default")
	s.subnet.Connect(s.router.Host, "eth1", "10.77.1.254")
	s.router.IP("addr add fd77::254/64 dev eth0 nodad", "addr add fd77:1::254/64 dev eth1 nodad")
	s.sysctl(s.router.Host, "ipv6/conf/all/forwarding")
	s.Clients.IP("addr add fd77::1/64 dev eth0 nodad", "route add default via fd77::254")
	startStreamBackend(t, s.subnet.Host("backend", "10.77.1.100"))
	host := s.addr
	if !isBound {
		host = map[bool]netip.Addr{true: netip.IPv4Unspecified(), false: netip.IPv6Unspecified()}[s.addr.Is4()]
	}
	s.addNode(firstHost(s.subnet, "n1", "10.77.1.1"), host)
	s.addNode(s.subnet.Host("n2", "10.77.1.2"), host)
	s.addNode(s.subnet.Host("n3", "10.77.1.3"), host)
	t.Cleanup(func() {
		if t.Failed() {
			s.DumpLogs()
		}
	})
	return s
}

func (s *sharedSite) addNode(h *network.Host, listen netip.Addr) {
	i := len(s.Nodes) + 1
	h.IP(fmt.Sprintf("addr add fd77:1::%d/64 dev eth0 nodad", i), "route add default via 10.77.1.254", "route add default via fd77:1::254")
	s.sysctl(h, "ipv4/conf/all/rp_filter")
	s.loadRules(h, statefulFirewall)
	n := s.NewNodeOn(h.Name, h)
	harness.WriteGuideCert(s.T, n.Path(""))
	n.HTTP = fmt.Sprintf(`client_body_temp_path data/body; proxy_temp_path data/proxy; server {
		listen %d; listen %s; listen %s quic; ssl_certificate guide.crt; ssl_certificate_key guide.key; client_max_body_size 0;
		location / {
			proxy_pass http://10.77.1.100; proxy_buffering off; proxy_request_buffering off; proxy_set_header X-Real-IP $remote_addr;
			proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade;
		}
	}`, netip.MustParseAddrPort(n.Addr).Port(), netip.AddrPortFrom(listen, 80), netip.AddrPortFrom(listen, 443))
	n.MainConf = fmt.Sprintf("stream { server { listen %s udp; proxy_pass 10.77.1.100:53; proxy_timeout 3s; } }\n", netip.AddrPortFrom(listen, 53))
	s.Nodes = append(s.Nodes, n)
}

// setVirtualIP gives all nodes the "address" directive.
func (s *sharedSite) setVirtualIP(params string) {
	for _, n := range s.Nodes {
		n.ClusterLines = fmt.Sprintf("address %s/%d %s;", s.addr, map[bool]int{true: 24, false: 64}[s.addr.Is4()], params)
	}
}

func (s *sharedSite) start() {
	for _, n := range s.Nodes {
		n.WriteConf()
	}
	hosts := []*network.Host{s.router.Host}
	for _, n := range s.Nodes {
		hosts = append(hosts, n.Host)
	}
	for _, h := range hosts {
		s.Await("the link-local address of "+h.Name, func() error {
			if addrs := s.output(h, "ip", "-6", "addr", "show", "tentative"); addrs != "" && s.addr.Is6() {
				return errors.New(addrs)
			}
			return nil
		})
	}
	s.Start()
}

func (s *sharedSite) sysctl(h *network.Host, name string) {
	if err := h.InNamespace(func() error { return os.WriteFile("/proc/sys/net/"+name, []byte("1"), 0) }); err != nil {
		s.T.Fatal(err)
	}
}

func (s *sharedSite) loadRules(h *network.Host, rules string) {
	s.T.Helper()
	cmd := h.Command("nft", "-f", "-")
	cmd.Stdin = strings.NewReader(rules)
	if out, err := cmd.CombinedOutput(); err != nil {
		s.T.Fatalf("%s cannot load the rules: %v: %s", h.Name, err, out)
	}
}

func (s *sharedSite) output(h *network.Host, program string, args ...string) string {
	s.T.Helper()
	out, err := h.Command(program, args...).CombinedOutput()
	if err != nil {
		s.T.Fatalf("%s: %s %v: %v: %s", h.Name, program, args, err, out)
	}
	return string(out)
}

// reloadFirewalls replaces the rules of each running node, first by their saved form and then by the operator's alone.
func (s *sharedSite) reloadFirewalls() {
	s.T.Helper()
	for _, n := range s.Running() {
		s.loadRules(n.Host, "flush ruleset\n"+s.output(n.Host, "nft", "list", "ruleset"))
		s.loadRules(n.Host, statefulFirewall)
	}
}

func (s *sharedSite) hostPort(port uint16) string { return netip.AddrPortFrom(s.addr, port).String() }

// dialFromNextPort connects from consecutive ports below the ephemeral ones, so that the shares of a test do not depend on chance.
func (s *sharedSite) dialFromNextPort(ctx context.Context, network, addr string) (conn net.Conn, err error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{Port: 2000 + int(s.numDials.Add(1))%30000}}
	err = s.Clients.InNamespace(func() error {
		conn, err = dialer.DialContext(ctx, network, addr)
		return err
	})
	return conn, err
}

// server returns the name of the node that serves a new connection. That node must see the client's address.
func (s *sharedSite) server() (name string, err error) {
	client := &http.Client{Timeout: harness.Timeout / 10, Transport: &http.Transport{DialContext: s.dialFromNextPort, DisableKeepAlives: true}}
	body, err := harness.GetBody(s.T.Context(), client, "http://"+s.hostPort(80)+"/")
	name, seen, _ := strings.Cut(body, " ")
	if want := map[bool]string{true: s.Clients.Addr.String(), false: "fd77::1"}[s.addr.Is4()]; err == nil && seen != want {
		s.T.Errorf("node %s sees the client as %s, want %s", name, seen, want)
	}
	return name, err
}

// countServers opens connections, and returns how many each node has served.
func (s *sharedSite) countServers(connections int) (map[string]int, error) {
	counts := map[string]int{}
	for range connections {
		name, err := s.server()
		if err != nil {
			return nil, err
		}
		counts[name]++
	}
	return counts, nil
}

// awaitServers waits until exactly the given nodes get new connections.
func (s *sharedSite) awaitServers(nodes ...*harness.Node) {
	s.T.Helper()
	var want []string
	for _, n := range nodes {
		want = append(want, n.Name)
	}
	slices.Sort(want)
	s.Await(fmt.Sprint("new connections on ", want), func() error {
		counts, err := s.countServers(40)
		if err == nil && !slices.Equal(slices.Sorted(maps.Keys(counts)), want) {
			err = fmt.Errorf("they go to %v", counts)
		}
		return err
	})
}

// awaitHolder waits until exactly one running node, other than those in except, has the virtual IP on its interface.
func (s *sharedSite) awaitHolder(except ...*harness.Node) (holder *harness.Node) {
	s.T.Helper()
	s.Await("one holder", func() error {
		holders := slices.DeleteFunc(s.Running(), func(n *harness.Node) bool { return !hasAddress(n.Host, s.addr.String()) })
		if len(holders) != 1 || slices.Contains(except, holders[0]) {
			return fmt.Errorf("there are %d, or it is the former one", len(holders))
		}
		holder = holders[0]
		return nil
	})
	return holder
}

func (s *sharedSite) others(nodes ...*harness.Node) []*harness.Node {
	return slices.DeleteFunc(slices.Clone(s.Nodes), func(n *harness.Node) bool { return slices.Contains(nodes, n) })
}

// stateOf returns what a node reports about the address.
func (s *sharedSite) stateOf(n *harness.Node) (steering.AddressConnections, error) {
	state, err := steering.ConnectionsEndpoint.Call(s.T.Context(), &n.Client().Client, nil)
	if err != nil {
		return steering.AddressConnections{}, err
	}
	return state.Addresses[0], nil
}

// leftovers returns an error if a node has a table, a policy or a loopback address of weir.
func (s *sharedSite) leftovers(n *harness.Node) error {
	if tables := s.output(n.Host, "nft", "list", "tables"); strings.Contains(tables, "weir") {
		return fmt.Errorf("%s has %s", n.Name, tables)
	}
	if policies := s.output(n.Host, "ip", "xfrm", "policy"); policies != "" {
		return fmt.Errorf("%s has %s", n.Name, policies)
	}
	if addrs := s.output(n.Host, "ip", "addr", "show", "lo"); strings.Contains(addrs, s.addr.String()) {
		return fmt.Errorf("%s has %s", n.Name, addrs)
	}
	return nil
}

func (s *sharedSite) awaitCleanKernels() {
	s.T.Helper()
	for _, n := range s.Nodes {
		s.Await("a kernel without weir's rules", func() error { return s.leftovers(n) })
	}
}

// cutPower stops a node without a word to anyone.
func (s *sharedSite) cutPower(n *harness.Node) {
	n.Host.Unplug()
	for _, pid := range descendants(n.PID()) {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
	n.Kill()
}

// newSharedScenario returns a site with IPv4 and a privileged process, which has not started.
func newSharedScenario(t *testing.T) *sharedSite {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	s := newSharedSite(t, "10.77.1.200", false)
	s.UseDefaultUser()
	return s
}

// isCut reports whether err is that of a connection that the other side has ended.
func isCut(err error) bool {
	timeout, isNetError := errors.AsType[net.Error](err)
	return err != nil && (!isNetError || !timeout.Timeout())
}
