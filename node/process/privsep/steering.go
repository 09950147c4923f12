package privsep

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"net/netip"
	"os"
	"slices"
	"syscall"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/failover/steerer"
	"github.com/weir-lb/weir/node/failover/vip"
)

// The privileged process runs a steerer.Steerer for the serving process, on a connection of its own. Each request is a line of JSON. The
// Steerer checks its addresses and ports against the configuration that the privileged process has read, and its peers against the
// machine's subnets.

// steeringRequest calls a method of netif.Steerer.
type steeringRequest struct {
	Method  string
	Addr    netip.Addr
	Plan    netif.SteeringPlan       `json:",omitzero"`
	Ports   map[netip.Addr][]uint16  `json:",omitempty"`
	Flows   []netif.Flow             `json:",omitempty"`
	Awaited netif.AwaitedConnections `json:",omitzero"`
}

// maxSteeringRequestSize is enough for netif.MaxAwaited IPv6 connections.
const maxSteeringRequestSize = 12 << 20

// OpenSteerer returns the Steerer of the real machine for the addresses of cfg, which is the configuration that the node has started with.
// It delegates to the privileged process, if there is one.
func (c *Client) OpenSteerer(cfg *config.Config) (netif.Steerer, error) {
	if c == nil { // the caller has the privileges itself, and passes only its own ports
		return newSteerer(listPrivilegedResources(cfg), func(netip.AddrPort, bool) bool { return true }), nil
	}
	client, err := c.openVIPClient(opOpenSteeringConn)
	if err != nil {
		return nil, err
	}
	return steeringClient{client}, nil
}

func newSteerer(inv *privilegedResources, allowsPort func(netip.AddrPort, bool) bool) *steerer.Steerer {
	s := steerer.New(vip.KernelOf(host.Host{}), steerer.Limits{VirtualIPs: inv.virtualIPs, BGP: inv.bgp, AllowsPort: allowsPort})
	s.LoadModules()
	return s
}

// MarkListener calls steerer.MarkListener, in the privileged process if necessary.
func (c *Client) MarkListener(listener *os.File) error {
	err := steerer.MarkListener(listener, func(netip.AddrPort) bool { return true })
	return c.retryWithSocket(err, privRequest{Op: opMarkListener}, listener)
}

func (s *privilegedServer) markListener(listener *os.File) error {
	s.mu.Lock()
	limits := s.steeringResources
	s.mu.Unlock()
	if listener == nil || limits == nil {
		return syscall.EINVAL
	}
	return steerer.MarkListener(listener, func(bound netip.AddrPort) bool {
		return limits.includesSharedAddr(bound.Addr()) && s.allowsPort(bound, false)
	})
}

// includesSharedAddr reports whether bound is an address whose packets may be passed on, or a wildcard while there is such an address.
func (inv *privilegedResources) includesSharedAddr(bound netip.Addr) bool {
	includes := func(addr netip.Addr) bool { return bound == addr || bound.IsUnspecified() }
	if inv.bgp != nil && slices.ContainsFunc(inv.bgp.Distributed, includes) {
		return true
	}
	return slices.ContainsFunc(inv.virtualIPs, func(v config.VirtualIP) bool { return v.KeepsConnections() && includes(v.Addr()) })
}

// allowsPort reports whether a loaded configuration listens on a port, or lets the shared configuration do so.
func (s *privilegedServer) allowsPort(addr netip.AddrPort, isUDP bool) bool {
	matches := func(l config.Listen) bool {
		ip := l.Addr.Addr().Unmap()
		isThere := l.Addr.Port() == addr.Port() && (ip == addr.Addr() || ip.IsUnspecified())
		return l.UDP == isUDP && (isThere || (l.Host != "" && l.Port == addr.Port()))
	}
	for _, inv := range *s.loadedResources.Load() {
		if slices.ContainsFunc(inv.listens, matches) || (inv.sharedConfig != nil && inv.sharedConfig.AllowsPort(addr.Port())) {
			return true
		}
	}
	return false
}

// openSteeringConn opens and serves a connection for a steeringClient. s.mu must be held.
func (s *privilegedServer) openSteeringConn(inv *privilegedResources) (*os.File, error) {
	if s.steeringResources == nil {
		s.steeringResources = &privilegedResources{virtualIPs: inv.virtualIPs, bgp: inv.bgp}
	}
	steerer := newSteerer(s.steeringResources, s.allowsPort)
	return s.openSideConn(func(conn io.ReadWriter) {
		serveSteeringRequests(conn, steerer)
		if s.inRollbackWindow.Load() { // the old process takes the plans back
			_ = steerer.Detach()
		}
		_ = steerer.Close() // what remains expires
	})
}

func serveSteeringRequests(conn io.ReadWriter, steerer netif.Steerer) {
	lines := bufio.NewScanner(conn)
	lines.Buffer(nil, maxSteeringRequestSize)
	encoder := json.NewEncoder(conn)
	for lines.Scan() {
		var resp vipResponse
		if err := callSteerer(steerer, lines.Bytes(), &resp); err != nil {
			resp.Error = err.Error()
			resp.IsBusy = errors.Is(err, netif.ErrBusy)
		}
		if encoder.Encode(&resp) != nil {
			return
		}
	}
}

func callSteerer(steerer netif.Steerer, request []byte, resp *vipResponse) (err error) {
	var req steeringRequest
	if err := json.Unmarshal(request, &req); err != nil {
		return err
	}
	switch req.Method {
	case "Link":
		resp.Link, err = steerer.Link(req.Addr)
	case "Apply":
		err = steerer.Apply(req.Plan)
	case "SetSessions":
		err = steerer.SetSessions(req.Addr, req.Flows)
	case "Probe":
		resp.Answers, err = steerer.Probe(req.Addr)
	case "Await":
		err = steerer.Await(req.Addr, req.Awaited)
	case "CountBytes":
		resp.Bytes, err = steerer.CountBytes(req.Addr)
	case "Prompt":
		err = steerer.Prompt(req.Addr, req.Flows)
	case "FindObstacles":
		resp.Obstacles, err = steerer.FindObstacles(req.Ports)
	case "HasLocalClients":
		resp.HasLocalClients, err = steerer.HasLocalClients(req.Addr)
	case "Remove":
		err = steerer.Remove(req.Addr)
	case "Detach":
		err = steerer.Detach()
	case "Close":
		err = steerer.Close()
	default:
		err = errors.ErrUnsupported
	}
	return err
}

// steeringClient is a netif.Steerer that delegates to the privileged process.
type steeringClient struct{ client *vipClient }

func (c steeringClient) call(req steeringRequest) (vipResponse, error) {
	resp, err := c.client.roundTrip(func(conn io.Writer) error { return json.NewEncoder(conn).Encode(req) })
	if errors.Is(err, errTimeout) || resp.IsBusy {
		err = busyError{err}
	}
	return resp, err
}

// busyError is a netif.ErrBusy with another text.
type busyError struct{ error }

func (busyError) Is(target error) bool { return target == netif.ErrBusy }

func (c steeringClient) do(req steeringRequest) error {
	_, err := c.call(req)
	return err
}

func (c steeringClient) Link(addr netip.Addr) (netif.SteeringLink, error) {
	resp, err := c.call(steeringRequest{Method: "Link", Addr: addr})
	return resp.Link, err
}

func (c steeringClient) Apply(plan netif.SteeringPlan) error {
	return c.do(steeringRequest{Method: "Apply", Plan: plan})
}

func (c steeringClient) SetSessions(addr netip.Addr, sessions []netif.Flow) error {
	return c.do(steeringRequest{Method: "SetSessions", Addr: addr, Flows: sessions})
}

func (c steeringClient) Probe(addr netip.Addr) (netif.ProbeAnswers, error) {
	resp, err := c.call(steeringRequest{Method: "Probe", Addr: addr})
	return resp.Answers, err
}

func (c steeringClient) Await(addr netip.Addr, connections netif.AwaitedConnections) error {
	return c.do(steeringRequest{Method: "Await", Addr: addr, Awaited: connections})
}

func (c steeringClient) CountBytes(addr netip.Addr) (netif.ByteCounts, error) {
	resp, err := c.call(steeringRequest{Method: "CountBytes", Addr: addr})
	return resp.Bytes, err
}

func (c steeringClient) HalfOpen(addr netip.Addr, ports []uint16) ([]netif.Flow, error) {
	return steerer.HalfOpen(addr, ports)
}

func (c steeringClient) Prompt(addr netip.Addr, connections []netif.Flow) error {
	return c.do(steeringRequest{Method: "Prompt", Addr: addr, Flows: connections})
}

func (c steeringClient) Connections(addr netip.Addr, ports []uint16, withHandshakes bool) ([]netif.Flow, error) {
	return steerer.Connections(addr, ports, withHandshakes)
}

func (c steeringClient) FindObstacles(ports map[netip.Addr][]uint16) (map[netip.Addr]string, error) {
	resp, err := c.call(steeringRequest{Method: "FindObstacles", Ports: ports})
	return resp.Obstacles, err
}

func (c steeringClient) HasLocalClients(addr netip.Addr) (bool, error) {
	resp, err := c.call(steeringRequest{Method: "HasLocalClients", Addr: addr})
	return resp.HasLocalClients, err
}

func (c steeringClient) Remove(addr netip.Addr) error {
	return c.do(steeringRequest{Method: "Remove", Addr: addr})
}

func (c steeringClient) Detach() error {
	return errors.Join(c.do(steeringRequest{Method: "Detach"}), c.client.conn.Close())
}

func (c steeringClient) Close() error {
	return errors.Join(c.do(steeringRequest{Method: "Close"}), c.client.conn.Close())
}
