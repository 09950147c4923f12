package vip

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/node/failover/netif"
)

// A remaining route would keep the machine from reaching the next holder of the address.
func TestAddressLeavesNoRouteOnLoopback(t *testing.T) {
	t.Parallel()
	for _, address := range []string{"10.77.0.200", "fd77::200"} {
		a := netip.MustParseAddr(address)
		h := network.New(t, "10.77.0.0/24").Host("lb", "10.77.0.1")
		err := h.InNamespace(func() error {
			for range 2 { // the second call renews it
				if err := (linuxKernel{}).AddToLoopback(a, time.Minute); err != nil {
					return err
				}
			}
			return linuxKernel{}.Remove(netif.Interface{Name: netif.LoopbackName, Index: netif.LoopbackIndex}, a)
		})
		if err != nil {
			t.Fatal(err)
		}
		routes, err := h.Command("ip", "route", "show", "table", "all").CombinedOutput()
		if err != nil || strings.Contains(string(routes), address) {
			t.Errorf("after the removal of %s: %v\n%s", address, err, routes)
		}
	}
}
