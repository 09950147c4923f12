package upstream

import (
	"net/netip"
	"reflect"
	"testing"

	"github.com/weir-lb/weir/config"
)

// A dry run predicts the next pick and changes nothing, in both small and ranked groups.
func TestDryRun(t *testing.T) {
	t.Parallel()
	for _, method := range []config.BalancingMethod{{}, {Kind: config.LeastConn}, {Kind: config.LeastTime, Time: config.LeastTimeHeader, Inflight: true}} {
		for _, n := range []int{3, 2 * maxLinearScanPeers} {
			cfg := Config{Key: "u", Method: method}
			for i := range n {
				at := netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}), 80)
				s := Server{Name: at.String(), Addrs: []Addr{{AddrPort: at}}, ServerParams: config.DefaultServerParams()}
				s.Weight = 1 + i%3
				cfg.Servers = append(cfg.Servers, s)
			}
			pool, err := NewPool(cfg, nil)
			if err != nil {
				t.Fatal(err)
			}
			for i := range 3 * n {
				var dry, live PickArgs
				before := pool.Status(0)
				copied := pool.CloneForDryRun()
				predicted, _ := copied.Pick(&dry)
				copied.Release(&dry, AttemptOutcome{Failed: true})
				if !reflect.DeepEqual(pool.Status(0), before) {
					t.Fatalf("%s, %d peers: the dry run was counted", method.Description(), n)
				}
				if picked, _ := pool.Pick(&live); picked.AddrText != predicted.AddrText {
					t.Fatalf("%s, %d peers, pick %d: predicted %s, picked %s", method.Description(), n, i, predicted.AddrText, picked.AddrText)
				}
				if i%3 > 0 {
					pool.Release(&live, AttemptOutcome{Status: 200, Failed: i == 1})
				}
			}
		}
	}
}
