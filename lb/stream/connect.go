package stream

import (
	"errors"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// reach finds a server that dial gets an answer from; a status that is not 0 is the session's end.
func (x *session) reach(dial func(*upstream.Peer, *connect.Profile) error) (status int) {
	conf, r := x.server.Conf.ProxySettings, &x.r
	x.last()
	if x.server.Destination == nil {
		r.LogError(errorlog.Info, "no handler for server")
		return 500
	}
	x.route.destination = x.server.Destination.Value(r)
	if x.way.Target, status = x.server.Find(r); status != 0 {
		return x.unlessFailed(status)
	}
	x.dial = dial
	x.way.Begin(connect.Limits{Tries: conf.NextUpstreamTries, Timeout: conf.NextUpstreamTimeout}, r)
	if r.Explanation != nil {
		x.way.Pool = x.way.Pool.DryRun()
	}
	x.way.Args.Client = r.Client
	return x.try()
}

// try asks servers until one answers, or no other is to be asked.
func (x *session) try() (status int) {
	r := &x.r
	err := x.way.Run(x)
	if err == nil {
		x.on = true
		return 0
	}
	if err != connect.ErrSpent {
		r.Attempts = append(r.Attempts, request.Attempt{Addr: x.way.Target.Name, Connect: -1, Header: -1})
		r.Proxying = []byte(x.way.Target.Name)
		r.Logf(errorlog.Error, "%v while connecting to upstream", err)
	}
	return x.unlessFailed(502)
}

// Pick implements connect.Attempter.
func (x *session) Pick() (*upstream.Peer, error) {
	if x.r.Explains() {
		return x.pickExplained()
	}
	return x.way.Pool.Pick(&x.way.Args)
}

// Attempt implements connect.Attempter.
func (x *session) Attempt(p *upstream.Peer) (upstream.Outcome, connect.Then) {
	r := &x.r
	if r.Explanation != nil { // it only asks where it would go
		return upstream.Outcome{Now: x.way.Now, HeaderTime: -1}, connect.GiveUp
	}
	r.Attempts = append(r.Attempts, request.Attempt{Addr: p.Text, ServerName: p.Server, Connect: -1, Header: -1, Response: -1})
	a := &r.Attempts[len(r.Attempts)-1]
	profile, err := x.profile()
	if err == nil && !r.Failed() {
		err = x.dial(p, profile)
	}
	x.way.Now = wire.Now()
	if r.Failed() { // which is not the server's fault
		return upstream.Outcome{Now: x.way.Now, HeaderTime: -1}, connect.GiveUp
	}
	took := time.Duration(x.way.Now - x.way.Begun)
	if err == nil {
		a.Connect, x.route.peer, x.route.pool = took, p, x.way.Pool
		if x.way.Pool.Measures() == config.TimeConnect {
			x.way.Pool.HeaderReceived(&x.way.Args, took, x.way.Now)
		}
		if r.UDP {
			return upstream.Outcome{}, connect.Pending
		}
		return upstream.Outcome{}, connect.Answered
	}
	a.Response = took
	r.Proxying = []byte(p.Text)
	r.LogError(errorlog.Error, failure(err))
	then := connect.GiveUp
	if x.server.Conf.Stream.Next {
		then = connect.Next
	}
	return upstream.Outcome{Now: x.way.Now, Failed: !connect.Blameless(err), HeaderTime: -1, ResponseTime: took}, then
}

// Disabled implements connect.Attempter.
func (x *session) Disabled() {
	x.r.LogError(errorlog.Warn, "upstream server temporarily disabled while connecting to upstream")
}

// profile is how servers are reached for this client, with the header that tells who it is.
func (x *session) profile() (*connect.Profile, error) {
	conf := &x.server.Conf.Stream
	p, err := x.server.Way.Profile(&x.r, conf.SSL)
	if err != nil {
		return nil, err
	}
	if len(x.r.Attempts) == 1 || x.server.Conf.ProxySettings.BindDynamic {
		x.from = p.Bind
	}
	if conf.ProxyProtocol == 0 && p.Bind == x.from {
		return p, nil
	}
	own := *p
	own.Bind = x.from
	if conf.ProxyProtocol == 0 {
		return &own, nil
	}
	r := &x.r
	source := r.Conn.Remote
	if r.Client.IsValid() { // else it is a client of a unix socket
		source = addrPort(r)
	}
	own.First, err = listen.AppendProxy(nil, conf.ProxyProtocol, source, r.Conn.Local)
	return &own, err
}

// measured is the time by which least_time judges a server: until it was connected, or until its first bytes.
func (x *session) measured(a *request.Attempt) time.Duration {
	if x.way.Pool.Measures() == config.TimeConnect {
		return a.Connect
	}
	return max(a.Header, 0)
}

// failure words why a server was not reached.
func failure(err error) string {
	doing := " while connecting to upstream"
	if _, ok := errors.AsType[*connect.HandshakeError](err); ok || errors.Is(err, connect.ErrSlowHandshake) {
		doing = " while SSL handshaking to upstream"
	}
	if errors.Is(err, wire.ErrTimeout) {
		return "upstream timed out (110: Connection timed out)" + doing
	}
	return err.Error() + doing
}
