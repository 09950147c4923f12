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
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/datagram"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// flow is a UDP session: one client's datagrams to one address, and the responses. Package datagram relays them.
type flow struct {
	session
	info client.Info
	spec datagram.Flow
}

// flowOpener opens flows for the clients of one socket.
type flowOpener struct {
	streams *Streams
	socket  *listen.Socket
}

// ServeUDP serves a UDP socket until the returned server is closed.
func (s *Streams) ServeUDP(socket *os.File, listener *listen.Socket) (listen.DatagramServer, error) {
	if s.budget == nil { // calls are never concurrent
		s.budget = datagram.NewBudget()
	}
	return datagram.Serve(socket, datagram.Options{
		Opener: &flowOpener{streams: s, socket: listener}, Budget: s.budget,
		Report: func(err error) { s.log.Logf(errorlog.Alert, 0, "%v on %s", formatSyscallError(err), listener.Name()) },
	})
}

// Open implements datagram.Opener.
func (p *flowOpener) Open(n *datagram.NewClient) (to datagram.Flow, response []byte, ok bool) {
	s := p.streams
	site := s.acquire()
	if site == nil {
		return to, nil, false
	}
	address := site.Find(p.socket, net.UDPAddrFromAddrPort(n.Local))
	if address == nil {
		site.LeaveTunnel()
		return to, nil, false
	}
	x, _ := s.flows.Get().(*flow)
	if x == nil {
		x = &flow{}
	}
	defer x.recoverPanic()
	x.reset(s, site, address, p.socket)
	x.info = client.Info{
		Number: s.clients.NextNumber(), Start: time.Now(), Remote: n.Client, RemoteText: n.Client.Addr().AppendTo(x.info.RemoteText[:0]), Local: n.Local,
	}
	x.initRequest(&x.info)
	x.r.UDP, x.r.Length = true, int64(len(n.First))
	if x.r.LogEnabled(errorlog.Info) {
		x.r.Logf(errorlog.Info, "udp client %s connected to %s", n.Client, address.Name)
	}
	if status := x.admit(); status != 0 {
		x.finish(status)
		return to, nil, false
	}
	if text := x.server.Return; text != nil {
		if value := text.Value(&x.r); !x.r.Failed() {
			response = append([]byte{}, value...)
		}
		x.r.Response.Sent = int64(len(response))
		x.finish(x.statusOrEvalError(200))
		return to, response, false
	}
	if x.server.Pass != nil {
		x.r.LogError(errorlog.Error, "cannot pass UDP connection")
		x.finish(500)
		return to, nil, false
	}
	if !x.server.MayBlock {
		return x.open()
	}
	if !n.OpenAsync(x.open) {
		x.r.LogError(errorlog.Error, "too many clients wait for names to be looked up")
		x.finish(503)
	}
	return to, nil, false
}

// finish ends the session and returns it to the pool, which avoids garbage during a flood.
func (x *flow) finish(status int) {
	x.end(status)
	x.attempts.Clear()
	x.streams.flows.Put(x)
}

// open selects the flow's upstream server.
func (x *flow) open() (to datagram.Flow, response []byte, ok bool) {
	defer x.recoverPanic()
	if status := x.connectUpstream(x.setPeer); status != 0 {
		x.finish(status)
		return to, nil, false
	}
	return x.spec, nil, true
}

// setPeer records the peer for the flow. UDP has no handshake, so only responses show whether the peer is up.
func (x *flow) setPeer(p *upstream.Peer, f *connect.Profile) error {
	conf, rates := &x.server.Conf.Stream, x.rates()
	if x.r.Failed() {
		return request.ErrEvaluation
	}
	x.r.Attempts[len(x.r.Attempts)-1].Sent = int64(len(f.Preamble)) // the PROXY header
	x.spec = datagram.Flow{
		Server: p.Addr.AddrPort, Path: p.Addr.Path, From: f.Bind, Transparent: f.Transparent, Header: f.Preamble,
		Timeout: conf.Timeout, Requests: conf.Requests, Responses: conf.Responses, UploadRate: rates[0], DownloadRate: rates[1], Owner: x,
	}
	return nil
}

// errUpstreamTimeout reports, in nginx's wording, that a server sent fewer responses than expected.
var errUpstreamTimeout = errors.New("upstream timed out (110: Connection timed out)")

// ShouldClose implements datagram.Owner.
func (x *flow) ShouldClose() (shouldClose bool) {
	defer func() {
		if p := recover(); p != nil {
			x.logPanic(p)
			shouldClose = true // OnClose then releases its resources; likewise in NextServer
		}
	}()
	return x.routeOutdated()
}

// OnReachable implements datagram.Owner.
func (x *flow) OnReachable() { x.attempts.Confirm(wire.Now()) }

// NextServer implements datagram.Owner.
func (x *flow) NextServer(cause error) (to datagram.Flow, ok bool) {
	defer func() {
		if p := recover(); p != nil {
			x.logPanic(p)
		}
	}()
	x.recordFailure(cause)
	if !x.server.Conf.Stream.Next || !x.attempts.CanRetry() {
		return to, false
	}
	ok = x.runAttempts() == 0
	return x.spec, ok
}

// recordFailure logs a peer's failure and releases the peer.
func (x *flow) recordFailure(cause error) {
	phase := "and reading from upstream"
	if cause == errUpstreamTimeout {
		phase = "connection"
	}
	if !x.connected {
		return
	}
	r := &x.r
	a := &r.Attempts[len(r.Attempts)-1]
	a.Response = time.Duration(wire.Now() - x.attempts.AttemptStart)
	r.UpstreamURL = []byte(a.Addr)
	r.Logf(errorlog.Error, "%v while proxying %s", formatSyscallError(cause), phase)
	x.connected = false
	localErr := connect.IsResourceError(cause) || errors.Is(cause, syscall.EAGAIN) || errors.Is(cause, syscall.EADDRINUSE) // out of local ports
	if x.attempts.End(upstream.Outcome{Now: wire.Now(), Failed: !localErr, HeaderTime: -1, ResponseTime: a.Response}) {
		x.PeerDisabled()
	}
}

// OnClose implements datagram.Owner.
func (x *flow) OnClose(c *datagram.Counts, cause error) {
	defer x.recoverPanic()
	r := &x.r
	r.Length, r.Response.Sent = c.Requests.Bytes, c.Responses.Bytes
	if len(r.Attempts) > 0 {
		a := &r.Attempts[len(r.Attempts)-1]
		a.Sent, a.Received, a.Response = a.Sent+r.Length, r.Response.Sent, time.Duration(wire.Now()-x.attempts.AttemptStart)
		if c.First != 0 {
			a.Header = time.Duration(c.First - x.attempts.AttemptStart)
		}
	}
	status := 200
	switch cause {
	case nil, datagram.ErrClosed, datagram.ErrClosedByOwner:
	case datagram.ErrEvicted:
		r.Logf(errorlog.Info, "udp session ended, since %v", cause) // only at info: a flood would fill the log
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
func (x *flow) recoverPanic() {
	if p := recover(); p != nil {
		x.logPanic(p)
		x.release()
	}
}

// logPanic logs a recovered panic with its stack. Call it from the deferred function.
func (x *flow) logPanic(p any) {
	x.streams.log.Logf(errorlog.Alert, x.info.Number, "session of UDP given up after a fault in weir: %v\n%s", p, debug.Stack())
}

// formatSyscallError formats a system call error like nginx.
func formatSyscallError(err error) error {
	if call, ok := errors.AsType[*os.SyscallError](err); ok {
		return fmt.Errorf("%s() failed (%s)", call.Syscall, errno.Text(call.Err))
	}
	return err
}
