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

// connectUpstream resolves proxy_pass and calls dial for its peers until one succeeds. A nonzero status ends the
// session.
func (x *session) connectUpstream(dial func(*upstream.Peer, *connect.Profile) error) (status int) {
	conf, r := x.server.Conf.ProxySettings, &x.r
	x.markActive()
	if x.server.Destination == nil {
		r.LogError(errorlog.Info, "no handler for server")
		return 500
	}
	x.route.destination = x.server.Destination.Value(r)
	if x.attempts.Target, status = x.server.ResolveTarget(r); status != 0 {
		return x.statusOrEvalError(status)
	}
	x.dial = dial
	x.attempts.Begin(connect.Limits{Tries: conf.NextUpstreamTries, Timeout: conf.NextUpstreamTimeout}, r)
	if r.Explanation != nil {
		x.attempts.Pool = x.attempts.Pool.DryRun()
	}
	x.attempts.Args.Client = r.Client
	return x.runAttempts()
}

// runAttempts tries peers until one succeeds or no retry is allowed.
func (x *session) runAttempts() (status int) {
	r := &x.r
	err := x.attempts.Run(x)
	if err == nil {
		x.connected = true
		return 0
	}
	if err != connect.ErrAttemptsExhausted {
		r.Attempts = append(r.Attempts, request.Attempt{Addr: x.attempts.Target.Name, Connect: -1, Header: -1})
		r.UpstreamURL = []byte(x.attempts.Target.Name)
		r.Logf(errorlog.Error, "%v while connecting to upstream", err)
	}
	return x.statusOrEvalError(502)
}

// Pick implements connect.Attempter.
func (x *session) Pick() (*upstream.Peer, error) {
	if x.r.ExplainEnabled() {
		return x.pickExplained()
	}
	return x.attempts.Pool.Pick(&x.attempts.Args)
}

// Attempt implements connect.Attempter.
func (x *session) Attempt(p *upstream.Peer) (upstream.Outcome, connect.Decision) {
	r := &x.r
	if r.Explanation != nil { // a dry run only picks
		return upstream.Outcome{Now: x.attempts.Now, HeaderTime: -1}, connect.GiveUp
	}
	r.Attempts = append(r.Attempts, request.Attempt{Addr: p.Text, ServerName: p.Server, Connect: -1, Header: -1, Response: -1})
	a := &r.Attempts[len(r.Attempts)-1]
	profile, err := x.profile()
	if err == nil && !r.Failed() {
		err = x.dial(p, profile)
	}
	x.attempts.Now = wire.Now()
	if r.Failed() { // not the server's fault
		return upstream.Outcome{Now: x.attempts.Now, HeaderTime: -1}, connect.GiveUp
	}
	elapsed := time.Duration(x.attempts.Now - x.attempts.AttemptStart)
	if err == nil {
		a.Connect, x.route.peer, x.route.pool = elapsed, p, x.attempts.Pool
		if x.attempts.Pool.TimeMetric() == config.TimeConnect {
			x.attempts.Pool.HeaderReceived(&x.attempts.Args, elapsed, x.attempts.Now)
		}
		if r.UDP {
			return upstream.Outcome{}, connect.Pending
		}
		return upstream.Outcome{}, connect.Succeeded
	}
	a.Response = elapsed
	r.UpstreamURL = []byte(p.Text)
	r.LogError(errorlog.Error, connectErrorText(err))
	then := connect.GiveUp
	if x.server.Conf.Stream.Next {
		then = connect.Retry
	}
	return upstream.Outcome{Now: x.attempts.Now, Failed: !connect.IsResourceError(err), HeaderTime: -1, ResponseTime: elapsed}, then
}

// PeerDisabled implements connect.Attempter.
func (x *session) PeerDisabled() {
	x.r.LogError(errorlog.Warn, "upstream server temporarily disabled while connecting to upstream")
}

// profile returns the dial settings for this client, including the PROXY protocol header.
func (x *session) profile() (*connect.Profile, error) {
	conf := &x.server.Conf.Stream
	p, err := x.server.Dialer.Profile(&x.r, conf.SSL)
	if err != nil {
		return nil, err
	}
	if len(x.r.Attempts) == 1 || x.server.Conf.ProxySettings.BindDynamic {
		x.bindAddr = p.Bind
	}
	if conf.ProxyProtocol == 0 && p.Bind == x.bindAddr {
		return p, nil
	}
	own := *p
	own.Bind = x.bindAddr
	if conf.ProxyProtocol == 0 {
		return &own, nil
	}
	r := &x.r
	source := r.Conn.Remote
	if r.Client.IsValid() { // otherwise a Unix socket client
		source = clientAddrPort(r)
	}
	own.Preamble, err = listen.AppendProxy(nil, conf.ProxyProtocol, source, r.Conn.Local)
	return &own, err
}

// latency returns the time that least_time uses: until connected, or until the first byte.
func (x *session) latency(a *request.Attempt) time.Duration {
	if x.attempts.Pool.TimeMetric() == config.TimeConnect {
		return a.Connect
	}
	return max(a.Header, 0)
}

// connectErrorText formats a connect error for the log.
func connectErrorText(err error) string {
	phase := " while connecting to upstream"
	if _, ok := errors.AsType[*connect.HandshakeError](err); ok || errors.Is(err, connect.ErrHandshakeTimeout) {
		phase = " while SSL handshaking to upstream"
	}
	if errors.Is(err, wire.ErrTimeout) {
		return "upstream timed out (110: Connection timed out)" + phase
	}
	return err.Error() + phase
}
