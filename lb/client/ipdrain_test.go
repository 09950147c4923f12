package client

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

// A client that connects just before an address is removed may still send a request. A later connection is dropped: its
// client has moved to another machine, and a stalled handshake would delay shutdown.
func TestDrainIPsLateConnections(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := NewSet(nil, func() {})
		here := netip.MustParseAddrPort("192.0.2.1:443")
		there := netip.MustParseAddrPort("192.0.2.2:443")
		enter := func(at netip.AddrPort) (*Conn, bool) {
			c := &Conn{set: s, ConnInfo: ConnInfo{Start: time.Now(), Local: at}}
			c.state.Store(stateWoken) // waiting, with no socket to interrupt
			s.numConnsAwaitingAdd.Add(1)
			return c, s.Add(c)
		}
		served := 0
		s.DrainIPs([]netip.Addr{here.Addr()}, func() {
			first, _ := enter(here)
			go func() {
				time.Sleep(ipDrainHandshakeWait / 2) // one client round trip
				second, ok := enter(here)
				if !ok {
					t.Error("one that had been answered is refused")
				}
				time.Sleep(ipDrainGracePeriod / 2)
				for _, c := range []*Conn{first, second} {
					served++
					s.Remove(c)
				}
			}()
		})
		if served != 2 {
			t.Errorf("%d of 2 were served before the address went", served)
		}
		for _, when := range []string{"before", "right after"} {
			if _, ok := enter(here); ok {
				t.Errorf("one that comes %s the address has gone is kept", when)
			}
			if _, ok := enter(there); !ok {
				t.Errorf("one to another address is refused %s it", when)
			}
			s.EndIPDrain()
		}
		time.Sleep(2 * ipDrainLateAcceptWindow)
		if _, ok := enter(here); !ok {
			t.Error("the address is back, and nobody is served")
		}
	})
}
