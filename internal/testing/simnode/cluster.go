// Package simnode runs a balancer and its cluster on simulated machines, for the tests of the packages that connect the two. It imports
// none of those packages, so that their tests can use their internals. The tests of whole nodes are in cluster-test/simulation.
package simnode

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/transport"
)

// Timeout bounds the waits of a test.
const Timeout = 30 * time.Second

// Subnet is the part of a machine's address before its host number.
const Subnet = "10.0.0."

const numMachines = 12 // nodes have the host numbers from 1, and backends those from 11

// Cluster gives a test's nodes simulated machines and a directory.
type Cluster struct {
	Dir      string
	Secret   string // the file of the cluster secret
	Network  *simhost.Network
	Machines map[int]*simhost.Machine // by host number

	BeforeOpen func(*cluster.Cluster) // may replace RPC handlers
}

// Test runs a test on fake time.
func Test(t *testing.T, test func(t *testing.T, s *Cluster)) {
	t.Helper()
	simhost.Test(t, func(t *testing.T) {
		s := &Cluster{Dir: t.TempDir(), Network: simhost.NewNetwork(t, netip.MustParsePrefix(Subnet+"0/24"))}
		s.Machines = map[int]*simhost.Machine{1: s.Network.Gateway}
		for i := 2; i <= numMachines; i++ {
			s.Machines[i] = s.Network.AddMachine()
		}
		s.Secret = filepath.Join(s.Dir, "secret")
		if err := os.WriteFile(s.Secret, transport.NewSecret().Format(), 0o600); err != nil {
			t.Fatal(err)
		}
		test(t, s)
	})
}

// ListenTCP opens a port of a machine until the test ends.
func ListenTCP(t *testing.T, m *simhost.Machine, port uint16) net.Listener {
	t.Helper()
	listener, err := m.NewProcess().Listen("tcp", netip.AddrPortFrom(m.Addr, port).String())
	if err != nil {
		t.Fatal(err)
	}
	return listener
}

// ServeHTTP serves port 9000 of a machine until the test ends, and returns its URL.
func ServeHTTP(t *testing.T, m *simhost.Machine, handler http.Handler) string {
	t.Helper()
	listener := ListenTCP(t, m, 9000)
	go http.Serve(listener, handler)
	return "http://" + listener.Addr().String()
}

// Conf returns the configuration of node i, with http in its http block.
func (s *Cluster) Conf(i, expect int, http string) string {
	join := ""
	for other := 1; other <= expect; other++ {
		join += fmt.Sprintf(" %s%d:7946", Subnet, other)
	}
	return fmt.Sprintf("pid %[1]s/pid%[2]d; error_log stderr debug; events {}\n"+
		"cluster { name test; node n%[2]d; listen %[3]s%[2]d:7946; join%[4]s; expect %[5]d; data %[1]s/data%[2]d; secret %[6]s; }\n"+
		"http { access_log off; server { listen %[3]s%[2]d:8080; location / { proxy_pass http://app; } } %[7]s }\n",
		s.Dir, i, Subnet, join, expect, s.Secret, http)
}

// StartBackends starts backends that return their names, at host addresses 11 and up.
func (s *Cluster) StartBackends(t *testing.T, names ...string) {
	t.Helper()
	for i, name := range names {
		ServeHTTP(t, s.Machines[11+i], http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("App", name) }))
	}
}

// SimulateMissingVersion returns a function that sets whether a node of s fails to load the shared configuration. It must be
// called before the nodes start.
func (s *Cluster) SimulateMissingVersion() func(n *Node, missing bool) {
	var states sync.Map
	s.BeforeOpen = func(c *cluster.Cluster) {
		c.SetVersionSource(func() capability.VersionState {
			if missing, _ := states.Load(c); missing == true {
				return capability.VersionMissing
			}
			return capability.VersionCommitted
		})
	}
	return func(n *Node, missing bool) { states.Store(n.Cluster, missing) }
}
