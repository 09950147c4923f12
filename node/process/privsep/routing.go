package privsep

import (
	"io"
	"net/netip"
	"os"
	"syscall"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/failover/bgp"
	"github.com/weir-lb/weir/node/failover/vip"
)

// For the addresses that the network routes to a node, the privileged process renews them on the loopback interface, and opens the
// sockets of BGP, so that the serving process never sees their passwords. It reads nothing from those sockets.

// LoopbackRenewer returns the function that renews the addresses, which are the config.Config.LoopbackAddrs of the newest
// configuration. It delegates to the privileged process, if there is one and h is the real machine.
// It passes the notices of each renewal to log.
func (c *Client) LoopbackRenewer(h host.Host, addrs []netip.Addr, log func(notices []string)) (vip.LoopbackRenewer, error) {
	if c == nil || h.IsSimulated() {
		manager := vip.NewLoopbackManager(h, addrs)
		return func() ([]string, error) {
			problems, notices, err := manager.Renew()
			log(notices)
			return problems, err
		}, nil
	}
	client, err := c.openVIPClient(opOpenLoopbackConn)
	if err != nil {
		return nil, err
	}
	return func() ([]string, error) {
		resp, err := client.call(vipRequest{})
		log(resp.LoopbackNotices)
		return resp.LoopbackProblems, err
	}, nil
}

// openLoopbackConn opens and serves a connection on which every request renews the loopback addresses. It also selects the bgp block
// that opOpenBGPSocket uses, because a reload changes neither.
func (s *privilegedServer) openLoopbackConn(inv *privilegedResources) (*os.File, error) {
	s.bgp = inv.bgp
	return s.openSideConn(func(conn io.ReadWriter) {
		manager := vip.NewLoopbackManager(host.Host{}, inv.loopbackAddrs)
		defer manager.Close()
		serveVIPRequests(conn, func(vipRequest) (resp vipResponse, err error) {
			resp.LoopbackProblems, resp.LoopbackNotices, err = manager.Renew()
			return resp, err
		})
	})
}

// OpenBGPSocket starts a connection to the neighbor with an index in conf, which is the bgp block that the node has started with.
// LoopbackRenewer must have been called.
func (c *Client) OpenBGPSocket(conf *config.BGP, neighbor int) (*os.File, error) {
	if c == nil {
		return bgp.OpenSocket(&conf.Neighbors[neighbor], config.ReadFile)
	}
	return c.requestFile(privRequest{Op: opOpenBGPSocket, Item: uint32(neighbor)}, "")
}

func (s *privilegedServer) openBGPSocket(neighbor uint32) (*os.File, error) {
	if s.bgp == nil || int(neighbor) >= len(s.bgp.Neighbors) {
		return nil, syscall.EINVAL
	}
	f, err := bgp.OpenSocket(&s.bgp.Neighbors[neighbor], s.readFile)
	if err != nil {
		return nil, &errnoWithMessage{syscall.EIO, err.Error()}
	}
	return f, nil
}
