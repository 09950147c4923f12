package steering

import (
	"bytes"
	"errors"
	"iter"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/failover/vip"
)

// upgradeSite is the surroundings of a node that has released its address, and keeps connections of it.
type upgradeSite struct {
	moveSite

	numOwn        int      // the connections of the present process
	numInKernel   int      // the TCP connections of all processes
	quicIDs       []uint32 // one for each process that serves QUIC
	scanErr       error
	hasOldProcess bool
}

func (u *upgradeSite) listenAddr() netip.AddrPort { return netip.MustParseAddrPort(movedIP + ":443") }

func (u *upgradeSite) Clients() iter.Seq[lb.Client] {
	return slices.Values(slices.Repeat([]lb.Client{{Local: u.listenAddr()}}, u.numOwn))
}

func (u *upgradeSite) Listeners() []listen.AddressSpec {
	return []listen.AddressSpec{{Addr: u.listenAddr()}, {Addr: u.listenAddr(), UDP: true, QUIC: true}}
}

func (u *upgradeSite) QUICIDs() []uint32                        { return u.quicIDs }
func (u *upgradeSite) HasLocalClients(netip.Addr) (bool, error) { return false, nil }
func (u *upgradeSite) Detach() error                            { return nil }

func (u *upgradeSite) Connections(_ netip.Addr, ports []uint16, _ bool) ([]netif.Flow, error) {
	if u.scanErr != nil || !slices.Contains(ports, 443) {
		return nil, u.scanErr
	}
	return make([]netif.Flow, u.numInKernel), nil
}

// newProcess returns a Service that has not begun.
func (u *upgradeSite) newProcess() *Service {
	s := u.newService()
	s.balancer = u
	s.opts.OpenSteerer = func() (netif.Steerer, error) { return u, nil }
	s.opts.HasOldProcesses = func() bool { return u.hasOldProcess }
	return s
}

// runUpdates does what the loop of a Service does, and returns whether that still keeps connections.
func runUpdates(s *Service, period time.Duration) (keeps bool) {
	for range period / updateInterval {
		s.locked(s.update)
		time.Sleep(updateInterval)
	}
	s.calls.Wait()
	return s.snapshot.Load().status.Addresses[0].Keeps
}

// moveAndHandOver moves the address away, and starts an upgrade when no more clients can arrive. It returns the old process.
func (u *upgradeSite) moveAndHandOver(t *testing.T) *Service {
	t.Helper()
	addr := netip.MustParseAddr(movedIP)
	u.numOwn = 1
	s := u.newProcess()
	s.SetHolding(vip.Holding{Held: []netip.Addr{addr}})
	s.begin(t.Context())
	s.Keep(t.Context(), map[netip.Addr]string{addr: "successor"})
	s.SetHolding(vip.Holding{})
	if !runUpdates(s, youngPeriod+time.Second) {
		t.Fatal("the move has kept no connection")
	}
	if err := s.HandOver(); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestUpgradeKeepsConnectionsOfOldProcess(t *testing.T) {
	t.Parallel()
	cases := map[string]*upgradeSite{
		"TCP":               {numInKernel: 1},
		"QUIC":              {quicIDs: []uint32{1, 2}},
		"without sock_diag": {scanErr: errors.ErrUnsupported},
	}
	for name, site := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var state bytes.Buffer
				next := site.newProcess()
				if err := errors.Join(site.moveAndHandOver(t).save(&state), next.load(state.Bytes())); err != nil {
					t.Fatal(err)
				}
				site.numOwn = 0
				site.hasOldProcess = true
				next.begin(t.Context())
				if !runUpdates(next, time.Second) {
					t.Fatal("the new process has dropped the connections of the old one")
				}

				site.numInKernel = 0
				site.quicIDs = nil
				site.hasOldProcess = false
				if runUpdates(next, time.Second) {
					t.Error("the new process keeps the address without connections")
				}
			})
		})
	}
}

func TestRollbackKeepsConnections(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var site upgradeSite
		s := site.moveAndHandOver(t)
		s.begin(t.Context())
		if !runUpdates(s, time.Second) {
			t.Error("the old process has dropped its connections")
		}
	})
}

func TestRollbackWithoutSteererEndsPrompts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var site upgradeSite
		s := site.moveAndHandOver(t)
		a := s.addresses[0]
		a.prompts = []*promptJob{{connections: []netif.Flow{{Client: netip.MustParseAddrPort("192.0.2.1:2000"), Port: 443}}}}
		s.opts.OpenSteerer = func() (netif.Steerer, error) { return nil, ErrUnsupported }
		a.kept = nil
		s.begin(t.Context())
		runUpdates(s, 2*time.Second)
		if len(a.prompts) > 0 {
			t.Error("the prompts have not ended")
		}
	})
}
