package stream

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/weir-lb/weir/config/errno"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/datagram"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// flow is a session of UDP: what one client sends to one address, and the answers. Package datagram passes both on.
type flow struct {
	session
	info client.Info
	to   datagram.Flow
}

// port opens flows for the clients of one socket.
type port struct {
	streams *Streams
	socket  *listen.Socket
}

// Datagrams serves a socket of UDP until it is closed.
func (s *Streams) Datagrams(socket *os.File, of *listen.Socket) (listen.Datagrams, error) {
	if s.budget == nil { // they are begun one by one
		s.budget = datagram.NewBudget()
	}
	return datagram.Serve(socket, datagram.Options{
		Opener: &port{streams: s, socket: of}, Budget: s.budget,
		Report: func(err error) { s.log.Logf(errorlog.Alert, 0, "%v on %s", failureOf(err), of.Name()) },
	})
}

// Open implements datagram.Opener.
func (p *port) Open(n *datagram.Newcomer) (to datagram.Flow, answer []byte, ok bool) {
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
	defer x.survive()
	x.start(s, site, address, p.socket)
	x.info = client.Info{
		Number: s.clients.Number(), Start: time.Now(), Remote: n.Client, RemoteText: n.Client.Addr().AppendTo(x.info.RemoteText[:0]), Local: n.Local,
	}
	x.begin(&x.info)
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
			answer = append([]byte{}, value...)
		}
		x.r.Reply.Sent = int64(len(answer))
		x.finish(x.unlessFailed(200))
		return to, answer, false
	}
	if x.server.Pass != nil {
		x.r.LogError(errorlog.Error, "cannot pass UDP connection")
		x.finish(500)
		return to, nil, false
	}
	if !x.server.Waits {
		return x.open()
	}
	if !n.Aside(x.open) {
		x.r.LogError(errorlog.Error, "too many clients wait for names to be looked up")
		x.finish(503)
	}
	return to, nil, false
}

// finish ends the session and leaves its memory to another: those of a flood would be much garbage.
func (x *flow) finish(status int) {
	x.end(status)
	x.way.Clear()
	x.streams.flows.Put(x)
}

// open finds the flow's server.
func (x *flow) open() (to datagram.Flow, answer []byte, ok bool) {
	defer x.survive()
	if status := x.reach(x.choose); status != 0 {
		x.finish(status)
		return to, nil, false
	}
	return x.to, nil, true
}

// choose notes a server. UDP knows no connections: whether it is there is seen by its answers.
func (x *flow) choose(p *upstream.Peer, f *connect.Profile) error {
	conf, rates := &x.server.Conf.Stream, x.rates()
	if x.r.Failed() {
		return request.ErrEvaluation
	}
	x.r.Attempts[len(x.r.Attempts)-1].Sent = int64(len(f.First)) // the PROXY header
	x.to = datagram.Flow{
		Server: p.Addr.AddrPort, Path: p.Addr.Path, From: f.Bind, Transparent: f.Transparent, Head: f.First,
		Timeout: conf.Timeout, Requests: conf.Requests, Responses: conf.Responses, UploadRate: rates[0], DownloadRate: rates[1], Owner: x,
	}
	return nil
}

// errSilent is a server that sends fewer answers than it should, in nginx's words.
var errSilent = errors.New("upstream timed out (110: Connection timed out)")

// Over implements datagram.Owner.
func (x *flow) Over() (over bool) {
	defer func() {
		if fault := recover(); fault != nil {
			x.tell(fault)
			over = true // and Ended gives back what it holds; likewise in Next
		}
	}()
	return x.outdated()
}

// Reached implements datagram.Owner.
func (x *flow) Reached() { x.way.Confirm(wire.Now()) }

// Next implements datagram.Owner.
func (x *flow) Next(why error) (to datagram.Flow, ok bool) {
	defer func() {
		if fault := recover(); fault != nil {
			x.tell(fault)
		}
	}()
	x.fail(why)
	if !x.server.Conf.Stream.Next || !x.way.More() {
		return to, false
	}
	ok = x.try() == 0
	return x.to, ok
}

// fail gives a server back that has failed.
func (x *flow) fail(why error) {
	doing := "and reading from upstream"
	if why == errSilent {
		doing = "connection"
	}
	if !x.on {
		return
	}
	r := &x.r
	a := &r.Attempts[len(r.Attempts)-1]
	a.Response = time.Duration(wire.Now() - x.way.Begun)
	r.Proxying = []byte(a.Addr)
	r.Logf(errorlog.Error, "%v while proxying %s", failureOf(why), doing)
	x.on = false
	own := connect.Blameless(why) || errors.Is(why, syscall.EAGAIN) || errors.Is(why, syscall.EADDRINUSE) // these are for want of a port
	if x.way.End(upstream.Outcome{Now: wire.Now(), Failed: !own, HeaderTime: -1, ResponseTime: a.Response}) {
		x.Disabled()
	}
}

// Ended implements datagram.Owner.
func (x *flow) Ended(c *datagram.Counts, why error) {
	defer x.survive()
	r := &x.r
	r.Length, r.Reply.Sent = c.Requests.Bytes, c.Responses.Bytes
	if len(r.Attempts) > 0 {
		a := &r.Attempts[len(r.Attempts)-1]
		a.Sent, a.Received, a.Response = a.Sent+r.Length, r.Reply.Sent, time.Duration(wire.Now()-x.way.Begun)
		if c.First != 0 {
			a.Header = time.Duration(c.First - x.way.Begun)
		}
	}
	status := 200
	switch why {
	case nil, datagram.ErrClosed, datagram.ErrOver:
	case datagram.ErrFull:
		r.Logf(errorlog.Info, "udp session ended, since %v", why) // a flood would fill the log
	case datagram.ErrSilent:
		x.fail(errSilent)
		status = 502
	default:
		x.fail(why)
		status = 502
	}
	if r.LogEnabled(errorlog.Info) {
		r.Logf(errorlog.Info, "udp done, packets from/to client:%d/%d, bytes from/to client:%d/%d",
			c.Requests.Datagrams, c.Responses.Datagrams, c.Requests.Bytes, c.Responses.Bytes)
	}
	x.finish(status)
}

// survive keeps a fault in weir itself from ending more than the session of UDP that met it.
func (x *flow) survive() {
	if fault := recover(); fault != nil {
		x.tell(fault)
		x.leave()
	}
}

// tell logs a fault in weir itself, whose stack is still there.
func (x *flow) tell(fault any) {
	x.streams.log.Logf(errorlog.Alert, x.info.Number, "session of UDP given up after a fault in weir: %v\n%s", fault, debug.Stack())
}

// failureOf words the error of a system call as nginx does.
func failureOf(err error) error {
	if call, ok := errors.AsType[*os.SyscallError](err); ok {
		return fmt.Errorf("%s() failed (%s)", call.Syscall, errno.Text(call.Err))
	}
	return err
}
