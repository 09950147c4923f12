package node

import (
	"os"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/failover/bgp"
	"github.com/weir-lb/weir/node/failover/vip"
)

// routeConvergenceDelay is how long a graceful shutdown keeps the ports open after it has withdrawn its routes.
const routeConvergenceDelay = time.Second

// setUpRouting adds the addresses that the network routes to this node, and prepares to announce them.
func (n *Node) setUpRouting() error {
	if n.cfg.BGP != nil && n.opts.Host.IsSimulated() { // the speaker opens real sockets
		return n.cfg.BGP.Pos.Errorf(`the "bgp" block is not supported on a simulated machine`)
	}
	plane, ok := n.balancer.(*dataPlane)
	addrs := n.cfg.LoopbackAddrs()
	if !ok || len(addrs) == 0 {
		return nil
	}
	renew, err := n.privsep.LoopbackRenewer(n.opts.Host, addrs, func(notices []string) {
		for _, text := range notices {
			n.logger.errorLogger().Logf(errorlog.Notice, 0, "loopback addresses: %s", text)
		}
	})
	if err != nil {
		return err
	}
	n.loopback = vip.StartLoopback(addrs, renew, n.tasks)
	n.onStop("cannot stop renewing the loopback addresses", n.loopback.Close)
	conf := n.cfg.BGP
	if conf == nil {
		return nil
	}
	n.speaker = bgp.New(bgp.Options{
		Config:         conf,
		OpenSocket:     func(neighbor int) (*os.File, error) { return n.privsep.OpenBGPSocket(conf, neighbor) },
		NotReadyReason: func() string { return n.routeNotReadyReason(plane.Readiness()) },
		AddressProblem: n.loopback.Problem,
		Log:            n.logger.errorLogger(),
		Tasks:          n.tasks,
	})
	return nil
}

// openVIPHolder returns the object that adds and removes this node's virtual IPs.
func (n *Node) openVIPHolder(list []config.VirtualIP) (vip.VIPHolder, error) {
	return n.privsep.VIPHolder(n.opts.Host, list)
}

// routeNotReadyReason returns why the node must not announce its addresses, or "".
func (n *Node) routeNotReadyReason(r lb.Readiness) string {
	switch {
	case r != lb.Ready:
		return "the node is " + r.String()
	case !n.failover.Steering().IsPrepared():
		return "the node is starting"
	}
	return ""
}

// startSpeaker starts the BGP sessions. Those that the old process of an upgrade has passed on continue.
func (n *Node) startSpeaker(inherited []bgp.Handover) {
	n.speaker.Adopt(inherited)
	n.speaker.Start()
	n.onStop("cannot close the BGP sessions", func() error {
		if n.oldProc.CanRollBack() {
			n.speaker.Detach() // the old process resumes them
		}
		return n.speaker.Close()
	})
}
