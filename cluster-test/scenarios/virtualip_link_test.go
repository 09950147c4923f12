package scenarios

import (
	"fmt"
	"testing"

	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/node/feature/failover"
)

// TestVirtualIPOnSecondInterface checks the failover from a holder whose link to the clients loses what it sends, although it has a
// carrier and the cluster's link works.
func TestVirtualIPOnSecondInterface(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	for _, virtual := range []string{"10.78.0.200", "fd78::200"} {
		t.Run(virtual, func(t *testing.T) {
			t.Parallel()
			front := network.New(t, "10.78.0.0/24")
			connect := func(h *network.Host, i int) {
				front.Connect(h, "eth1", fmt.Sprint("10.78.0.", i))
				h.IP(fmt.Sprintf("addr add fd78::%d/64 dev eth1 nodad", i))
			}
			f := startVIPCluster(t, 3, virtual, "user nobody;", "", func(f *vipCluster) {
				f.noRoute = true
				f.prepare = func(n *vipNode) {
					if len(f.nodes) == 1 {
						connect(f.router, 254)
						connect(f.client, 100)
					}
					connect(n.Host, len(f.nodes))
					n.IP("route add default via 10.78.0.254")
					n.IP("route add default via fd78::254")
				}
			})
			f.awaitCluster()
			n := f.checkOutage("one-way link", maxFailoverOutage, func(n *vipNode) {
				f.summary.expect(failover.KindCannotHoldVIP + "/" + n.Name)
				f.run(n.Host, "tc", "qdisc", "add", "dev", "eth1", "root", "pfifo", "limit", "0")
			}, true)
			f.awaitStatus(f.otherNode(n), "cannot reach gateway")
			f.repair(n, func() { f.run(n.Host, "tc", "qdisc", "del", "dev", "eth1", "root") })
		})
	}
}
