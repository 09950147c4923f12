package cluster

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/node/transport"
)

type idleObserver struct{}

func (idleObserver) OnState(*state.State)      {}
func (idleObserver) OnMembers([]gossip.Member) {}
func (idleObserver) Subscribe(*gossip.Options) {}
func (idleObserver) Run(ctx context.Context)   { <-ctx.Done() }

// startPeersWithoutRaft starts the second and third node on new machines. They let the first bootstrap the cluster and then report that
// it exists, but they never vote.
func startPeersWithoutRaft(t *testing.T, network *simhost.Network, secret *transport.Secret, formed *atomic.Bool) {
	t.Helper()
	ids := []string{strings.Repeat("f", 31) + "e", strings.Repeat("f", 32)}
	for _, id := range ids {
		machine := network.AddMachine()
		h := machine.NewProcess().Host()
		addr := fmt.Sprint(machine.Addr, ":7947")
		respond := func(_ context.Context, from transport.RemoteNode, _ []byte) ([]byte, error) {
			progress := fmt.Sprintf(`"chosen":[%q,%q,%q]`, from.ID, ids[0], ids[1])
			if formed.Load() {
				progress = `"formed":true,"cluster_id":"` + id + `"`
			}
			return fmt.Appendf(nil, `{"hello":{"id":%q,"addr":%q,"cluster":"shop","expect":3,%s}}`, id, addr, progress), nil
		}
		listener, err := h.Listen("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		identity := transport.NewIdentity()
		identity.ID = id
		link, err := transport.Open(transport.Options{
			Listener: listener, Identity: identity, Cluster: "shop", Secrets: []*transport.Secret{secret},
			RPCHandlers: map[string]transport.Handler{RPCConsensus: respond}, Log: func(string) {}, Host: h,
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { link.Close() })
	}
}

// openFirstNode opens a node with the StartupResources, Log and Tasks that it adds to o.
func openFirstNode(t *testing.T, h host.Host, secret *transport.Secret, o Options) *Cluster {
	t.Helper()
	dir := t.TempDir()
	const text = "http {} cluster { name shop; node n1; listen 10.0.0.1; join 10.0.0.2 10.0.0.3; expect 3; data data; secret secret; }"
	cfg, err := config.Load(config.Options{
		File:     filepath.Join(dir, "weir.conf"),
		ReadFile: func(string) ([]byte, error) { return []byte(text), nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(cfg.Cluster.Secret, secret.Format(), 0o600); err != nil {
		t.Fatal(err)
	}
	resources, err := OpenStartupResources(h, cfg, transport.FileOwner{UID: -1, GID: -1}, func(f func() error) error { return f() }, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { resources.Close() })
	o.StartupResources = resources
	o.Log = errorlog.NewFuncLogger(errorlog.Warn, func(errorlog.Level, uint64, string) {})
	o.Tasks = task.NewSupervisor(func(text string) { t.Error(text) })
	c := New(o)
	c.SetFailover(idleFailover{})
	if err := c.Open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// idleFailover has no addresses, and is never ready.
type idleFailover struct{}

func (idleFailover) Prepare() (string, error)  { return "", nil }
func (idleFailover) Start() error              { return nil }
func (idleFailover) Stop(func()) error         { return nil }
func (idleFailover) Describe(*gossip.NodeMeta) {}
func (idleFailover) OnMembers()                {}
func (idleFailover) OnViewChange()             {}
func (idleFailover) OnRecords([]gossip.Record) {}
func (idleFailover) Refresh()                  {}
func (idleFailover) AddressProblem() string    { return "" }

func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(time.Minute); !done(); <-tick.C {
		if time.Now().After(end) {
			t.Fatal("timed out waiting for " + what)
		}
	}
}

func TestVoterWithoutAdmissionCompetesForVirtualIPsAsMinority(t *testing.T) {
	t.Parallel()
	simhost.Test(t, func(t *testing.T) {
		network := simhost.NewNetwork(t, netip.MustParsePrefix("10.0.0.0/24"))
		secret := transport.NewSecret()
		var formed atomic.Bool
		startPeersWithoutRaft(t, network, secret, &formed)
		c := openFirstNode(t, network.Gateway.NewProcess().Host(), secret, Options{Observer: idleObserver{}})
		eventually(t, "the bootstrap", func() bool { return len(c.Raft().Status().Voters) == 3 })
		formed.Store(true)
		eventually(t, "a report of the cluster", func() bool { return c.Raft().FoundClusterAddr() != "" })
		if c.IsJoiningExistingCluster() {
			t.Error("the voter does not offer to hold virtual IPs")
		}
		if got := c.Majority(); got.IsReached || got.ClusterSize != 3 {
			t.Errorf("one of three voters has %+v", got)
		}
	})
}
