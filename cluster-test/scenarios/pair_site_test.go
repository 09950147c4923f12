package scenarios

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
)

const (
	pairAddr  = "10.77.1.200"
	pairAddr6 = "fd77:1::200"
)

// pairSite is two nodes with a virtual IP on eth1. The client is behind the gateway there. The server and the other node are on eth0.
type pairSite struct {
	*harness.Cluster
	addr            string
	gateway, client *network.Host
	serverHost      *network.Host
	server          *http.Server
	machines        []*pairMachine
}

type pairMachine struct {
	*harness.Node
	unplugEth1 func()
	isOffline  bool             // its eth1 is unplugged, so it does not count as a holder
	keepalived *process.Process // nil if weir moves the address
}

// newPairSite prepares the hosts and starts the server.
func newPairSite(t *testing.T, addr string) *pairSite {
	s := &pairSite{Cluster: harness.NewClusterIn(t, network.New(t, "10.77.0.0/24"), 2), addr: addr}
	front := network.New(t, "10.77.1.0/24")
	outside := network.New(t, "10.77.2.0/24")
	s.gateway = front.Host("gateway", "10.77.1.254")
	outside.Connect(s.gateway, "eth1", "10.77.2.254")
	s.gateway.Forward()
	mustRunScript(t, s.gateway, "echo 1 >/proc/sys/net/ipv6/conf/all/forwarding")
	s.gateway.IP("addr add fd77:1::254/64 dev eth0 nodad", "addr add fd77:2::254/64 dev eth1 nodad")
	s.client = outside.Host("client", "10.77.2.1")
	s.client.IP("addr add fd77:2::1/64 dev eth0 nodad", "route add default via 10.77.2.254", "route add default via fd77:2::254")
	s.serverHost = s.AddHost("server")
	l, err := s.serverHost.Listen("tcp", ":8080")
	if err != nil {
		t.Fatal(err)
	}
	s.server = &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
	go s.server.Serve(l)
	t.Cleanup(func() { s.server.Close() })
	for i, n := range s.Nodes {
		s.machines = append(s.machines, &pairMachine{Node: n, unplugEth1: front.ConnectCable(n.Host, "eth1", fmt.Sprint("10.77.1.", i+1))})
		n.Host.IP(fmt.Sprintf("addr add fd77:1::%d/64 dev eth1 nodad", i+1), "route add default via 10.77.1.254", "route add default via fd77:1::254")
		n.HTTP = fmt.Sprintf(`upstream app { server %s:8080; }
			server { listen 80; listen [::]:80; location / { proxy_pass http://app; } }
			server { listen %s; listen 127.0.0.1:81; return 200; }`, s.serverHost.Addr, n.Addr)
	}
	return s
}

func (s *pairSite) prefix() string {
	if strings.Contains(s.addr, ":") {
		return s.addr + "/64"
	}
	return s.addr + "/24"
}

func (s *pairSite) startWeir() {
	s.ClusterLines = "address " + s.prefix() + " dev eth1;"
	for _, n := range s.Nodes {
		n.WriteConf()
	}
	s.Start()
	s.awaitServed()
}

const keepalivedConf = `global_defs {
	script_user root
}
vrrp_script proxy {
	script "%s -sf --noproxy 127.0.0.1 --max-time 1 http://127.0.0.1:81/"
	interval 1
	timeout 2
	fall 2
	rise 2
}
vrrp_instance site {
	state BACKUP
	nopreempt
	interface eth1
	virtual_router_id 51
	priority %d
	advert_int 1
	virtual_ipaddress {
		%s
	}
	track_interface {
		eth0
	}
	track_script {
		proxy
	}
}
`

func keepalivedArgs(n *harness.Node) []string {
	return []string{"--dont-fork", "--log-console", "--no-syslog", "--vrrp", "--use-file", n.Path("keepalived.conf"),
		"--pid", n.Path("keepalived.pid"), "--vrrp_pid", n.Path("vrrp.pid")}
}

// startKeepalived starts keepalived and a standalone weir on each node.
func (s *pairSite) startKeepalived() {
	for i, m := range s.machines {
		harness.WriteTree(s.T, m.Path(""), map[string]string{
			"weir.conf":       program.KeepRoot() + "worker_shutdown_timeout 2s; error_log error.log; pid weir.pid; http { access_log off; " + m.HTTP + " }",
			"keepalived.conf": fmt.Sprintf(keepalivedConf, program.Require(s.T, "curl"), 101-i, s.prefix()),
		})
		m.Start()
		p, err := process.Start(process.Options{
			Name:    "keepalived",
			Program: program.Require(s.T, "keepalived"),
			Args:    keepalivedArgs(m.Node),
			LogFile: m.Path("keepalived.log"),
			Command: m.Host.Command,
		})
		if err != nil {
			s.T.Fatal(err)
		}
		m.keepalived = p
		s.T.Cleanup(func() { p.Stop(syscall.SIGTERM, harness.Timeout) })
	}
	s.awaitServed()
}

// get sends a request from the client, on a new connection.
func (s *pairSite) get() error {
	ctx, cancel := context.WithTimeout(s.T.Context(), 500*time.Millisecond)
	defer cancel()
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+net.JoinHostPort(s.addr, "80"), nil) // the URL is valid
	resp, err := (&http.Transport{DialContext: s.client.Dial, DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}

// awaitServed waits until one node holds the address and serves the client.
func (s *pairSite) awaitServed() {
	s.T.Helper()
	s.Await("the site", func() error {
		if holders := s.holders(); len(holders) != 1 {
			return fmt.Errorf("%d holders", len(holders))
		}
		return s.get()
	})
}

func (s *pairSite) holders() (list []*pairMachine) {
	for _, m := range s.machines {
		_ = m.Host.InNamespace(func() error { // on error, the node holds nothing
			addrs, err := net.InterfaceAddrs()
			if !m.isOffline && slices.ContainsFunc(addrs, func(a net.Addr) bool { return strings.HasPrefix(a.String(), s.addr+"/") }) {
				list = append(list, m)
			}
			return err
		})
	}
	return list
}

// roles waits until the site is served, and returns the holder and the other node.
func (s *pairSite) roles() (holder, standby *pairMachine) {
	s.awaitServed()
	if slices.Contains(s.holders(), s.machines[0]) {
		return s.machines[0], s.machines[1]
	}
	return s.machines[1], s.machines[0]
}

// giveHolderRole moves the address if necessary, so that its holder is the "leader" or the "follower". "" accepts both.
func (s *pairSite) giveHolderRole(role string) {
	holder, standby := s.roles()
	if role == "" || holder.keepalived != nil || (s.Leader() == holder.Node) == (role == "leader") {
		return
	}
	holder.CLI("node", "drain")
	holder.CLI("node", "up")
	if now, _ := s.roles(); now != standby || (s.Leader() == now.Node) != (role == "leader") {
		s.T.Fatalf("the holder is not the %s", role)
	}
}

// pairResult is what the client and the network have seen in a period.
type pairResult struct {
	isServed bool // no request has failed in the last three seconds
	outage   time.Duration
	holders  int // at the end
	hasMoved bool
}

// watch sends requests for a period. first is the node that held the address before.
func (s *pairSite) watch(first *pairMachine, period time.Duration) (r pairResult) {
	servedAt := time.Now()
	var failedAt time.Time
	for end := servedAt.Add(period); time.Now().Before(end); sleepCtx(s.T.Context(), 50*time.Millisecond) {
		if s.get() == nil {
			servedAt = time.Now()
		} else {
			failedAt = time.Now()
			r.outage = max(r.outage, failedAt.Sub(servedAt))
		}
		holders := s.holders()
		r.holders = len(holders)
		r.hasMoved = r.hasMoved || !slices.Equal(holders, []*pairMachine{first})
	}
	r.isServed = time.Since(failedAt) > 3*time.Second
	return r
}

// start starts a scenario's site with weir or keepalived, and returns it with the holder and the other node.
func (c pairScenario) start(t *testing.T, startNodes func(*pairSite)) pairFault {
	s := newPairSite(t, cmp.Or(c.addr, pairAddr))
	startNodes(s)
	s.giveHolderRole(c.holderRole)
	holder, standby := s.roles()
	s.watch(holder, 3*time.Second)
	return pairFault{pairSite: s, holder: holder, standby: standby}
}
