package stream

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/datagram"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// udpFlow is a UDP session: one client's datagrams to one address, and the responses. Package datagram relays them.
type udpFlow struct {
	session
	clientInfo client.ConnInfo
	flowSpec   datagram.Flow
}

// flowOpener opens flows for the clients of one socket.
type flowOpener struct {
	streams *Streams
	socket  *listen.Socket
}

// ServeUDP serves a UDP socket until the returned server is closed.
func (s *Streams) ServeUDP(socket *os.File, listener *listen.Socket) (listen.DatagramServer, error) {
	if s.udpFDBudget == nil { // no lock is needed: ServeUDP is never called concurrently
		s.udpFDBudget = datagram.NewFDBudget()
	}
	return datagram.Serve(socket, datagram.Options{
		FlowOpener: &flowOpener{streams: s, socket: listener}, Budget: s.udpFDBudget, Tasks: s.clients.Tasks(),
		ReportError: func(err error) {
			s.log.Logf(errorlog.Alert, 0, "%v on UDP listener %s", formatSyscallError(err), listener.Name())
		},
	})
}

// Open starts a UDP session for a new client. It implements datagram.FlowOpener.
func (p *flowOpener) Open(n *datagram.FlowOpenRequest) (to datagram.Flow, response []byte, ok bool) {
	s := p.streams
	site := s.acquireSite()
	if site == nil {
		return to, nil, false
	}
	address := site.FindAddress(p.socket, net.UDPAddrFromAddrPort(n.LocalAddr))
	if address == nil {
		site.ReleaseTunnelRef()
		return to, nil, false
	}
	x, _ := s.udpFlowPool.Get().(*udpFlow)
	if x == nil {
		x = &udpFlow{}
	}
	defer x.recoverPanic()
	x.reset(s, site, address, p.socket)
	x.clientInfo = client.ConnInfo{
		Number:     s.clients.NextConnNumber(),
		Start:      time.Now(),
		Remote:     n.ClientAddr,
		RemoteText: n.ClientAddr.Addr().AppendTo(x.clientInfo.RemoteText[:0]),
		Local:      n.LocalAddr,
	}
	x.initRequest(&x.clientInfo)
	x.takeHopCount()
	x.r.IsUDPSession = true
	x.r.HeaderLength = int64(len(n.FirstDatagram))
	if x.r.LogEnabled(errorlog.Info) {
		x.r.Logf(errorlog.Info, "udp client %s connected to %s", n.ClientAddr, address.Name)
	}
	if status := x.checkAccess(); status != 0 {
		x.finish(status)
		return to, nil, false
	}
	if text := x.server.ReturnText; text != nil {
		value := text.Value(&x.r)
		if !x.r.EvalFailed() {
			response = append([]byte{}, value...)
		}
		x.r.Response.BytesSent = int64(len(response))
		x.finish(x.statusOrEvalError(200))
		return to, response, false
	}
	if x.server.PassListenerAddr != nil {
		x.r.LogError(errorlog.Error, "cannot pass UDP connection")
		x.finish(500)
		return to, nil, false
	}
	awaited := x.mayWaitFor()
	if awaited == "" {
		return x.open()
	}
	if !n.OpenAsync(x.open) {
		x.r.LogError(errorlog.Error, "too many UDP sessions are waiting for "+awaited)
		x.finish(503)
	}
	return to, nil, false
}

// mayWaitFor returns what open may have to wait for, or "".
func (x *udpFlow) mayWaitFor() string {
	if x.server.MayNeedDNSLookup {
		return "DNS resolution"
	}
	if x.server.ProxyPassValue == nil {
		return ""
	}
	if target, status := x.server.ResolveTarget(&x.r); status == 0 && target.PeerPool.Load().BorrowsSlots() {
		return "a slot of max_conns"
	}
	return ""
}

// finish ends the session and returns it to the pool, which avoids garbage during a flood.
func (x *udpFlow) finish(status int) {
	x.recordStatsAndLog(status)
	x.attempts.Clear()
	x.streams.udpFlowPool.Put(x)
}

// open selects the flow's upstream server.
func (x *udpFlow) open() (to datagram.Flow, response []byte, ok bool) {
	defer x.recoverPanic()
	if status := x.connectUpstream(x.setPeer); status != 0 {
		x.finish(status)
		return to, nil, false
	}
	return x.flowSpec, nil, true
}

// setPeer records the peer for the flow. UDP has no handshake, so only responses show whether the peer is up.
func (x *udpFlow) setPeer(p *upstream.Peer, f *connpool.DialProfile) error {
	flow, err := f.DatagramFlow(p)
	if err != nil {
		return err
	}
	conf := x.server.Conf.Stream
	rates := x.evalRateLimits()
	if x.r.EvalFailed() {
		return request.ErrEvaluation
	}
	x.r.Attempts[len(x.r.Attempts)-1].BytesSent = int64(len(f.Preamble)) // count the PROXY header as bytes sent
	flow.IdleTimeout = conf.Timeout
	flow.MaxClientDatagrams = conf.Requests
	flow.ResponsesPerRequest = conf.Responses
	flow.UploadRate = rates[0]
	flow.DownloadRate = rates[1]
	flow.Owner = x
	x.flowSpec = flow
	return nil
}

// errUpstreamTimeout reports, in nginx's wording, that a UDP session timed out before the upstream server sent the
// expected number of datagrams (proxy_responses).
var errUpstreamTimeout = errors.New("upstream timed out (110: Connection timed out)")

// ShouldClose reports whether the UDP session must end because its client is no longer allowed or its upstream server
// is no longer valid. It implements datagram.FlowOwner.
func (x *udpFlow) ShouldClose() (shouldClose bool) {
	defer func() {
		if p := recover(); p != nil {
			x.logPanic(p)
			shouldClose = true // close the session after a panic, so that OnClose releases its resources
		}
	}()
	return x.routeOutdated()
}

// OnReachable records that the upstream peer works: it has responded, or has not refused a datagram for a second. It
// implements datagram.FlowOwner.
func (x *udpFlow) OnReachable() { x.attempts.ConfirmPeerWorks(wire.Now()) }

// NextServer records that the current peer failed with cause and picks another, if proxy_next_upstream allows. It
// implements datagram.FlowOwner.
func (x *udpFlow) NextServer(cause error) (to datagram.Flow, ok bool) {
	defer func() {
		if p := recover(); p != nil {
			x.logPanic(p)
		}
	}()
	x.recordFailure(cause)
	if !x.server.Conf.Stream.NextUpstream || !x.attempts.CanRetry() {
		return to, false
	}
	ok = x.runAttempts() == 0
	return x.flowSpec, ok
}

// recordFailure logs a peer's failure and releases the peer.
func (x *udpFlow) recordFailure(cause error) {
	phase := "and reading from upstream"
	if cause == errUpstreamTimeout {
		phase = "connection"
	}
	if !x.mustReleasePeer {
		return
	}
	r := &x.r
	a := &r.Attempts[len(r.Attempts)-1]
	a.ResponseTime = time.Duration(wire.Now() - x.attempts.AttemptStart)
	r.UpstreamURL = []byte(a.Addr)
	r.Logf(errorlog.Error, "%v while proxying %s", formatSyscallError(cause), phase)
	x.mustReleasePeer = false
	// EAGAIN and EADDRINUSE mean that this host is out of local ports.
	localErr := connpool.IsResourceError(cause) || errors.Is(cause, syscall.EAGAIN) || errors.Is(cause, syscall.EADDRINUSE)
	if x.attempts.EndAttempt(endedByError(wire.Now(), a.ResponseTime, !localErr)) {
		x.PeerDisabled()
	}
}

// OnClose ends the UDP session and records its traffic. It implements datagram.FlowOwner.
func (x *udpFlow) OnClose(c *datagram.FlowStats, cause error) {
	defer x.recoverPanic()
	r := &x.r
	r.HeaderLength = c.Requests.Bytes
	r.Response.BytesSent = c.Responses.Bytes
	if len(r.Attempts) > 0 {
		a := &r.Attempts[len(r.Attempts)-1]
		a.BytesReceived = r.Response.BytesSent
		a.BytesSent = a.BytesSent + r.HeaderLength
		a.ResponseTime = time.Duration(wire.Now() - x.attempts.AttemptStart)
		if c.FirstResponseAt != 0 {
			a.HeaderTime = time.Duration(c.FirstResponseAt - x.attempts.AttemptStart)
		}
	}
	status := 200
	switch cause {
	case nil, datagram.ErrClosed, datagram.ErrClosedByOwner:
	case datagram.ErrEvicted:
		r.Logf(errorlog.Info, "udp session closed: %v", cause) // logged only at info level, or a UDP flood would fill the log
	case datagram.ErrTimeout:
		x.recordFailure(errUpstreamTimeout)
		status = 502
	default:
		x.recordFailure(cause)
		status = 502
	}
	if r.LogEnabled(errorlog.Info) {
		r.Logf(errorlog.Info, "udp done, packets from/to client:%d/%d, bytes from/to client:%d/%d",
			c.Requests.Datagrams, c.Responses.Datagrams, c.Requests.Bytes, c.Responses.Bytes)
	}
	x.finish(status)
}

// recoverPanic logs a panic and ends only this UDP session.
func (x *udpFlow) recoverPanic() {
	if p := recover(); p != nil {
		x.logPanic(p)
		x.release()
	}
}

// logPanic logs a recovered panic with its stack. Call it from the deferred function.
func (x *udpFlow) logPanic(p any) {
	x.streams.log.Logf(errorlog.Alert, x.clientInfo.Number, "panic serving UDP session: %v\n%s", p, debug.Stack())
}

// formatSyscallError formats a system call error like nginx.
func formatSyscallError(err error) error {
	if call, ok := errors.AsType[*os.SyscallError](err); ok {
		return fmt.Errorf("%s() failed (%s)", call.Syscall, errno.Text(call.Err))
	}
	return err
}
