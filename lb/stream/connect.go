package stream

import (
	"errors"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// connectUpstream resolves proxy_pass and calls dial for its peers until one succeeds. A nonzero status ends the
// session.
func (x *session) connectUpstream(dial func(*upstream.Peer, *connpool.DialProfile) error) (status int) {
	conf := x.server.Conf.ProxySettings
	r := &x.r
	x.countActiveInStatusZone()
	if x.server.ProxyPassValue == nil {
		r.LogError(errorlog.Info, "no handler for server")
		return 500
	}
	x.route.proxyPassValue = x.server.ProxyPassValue.Value(r)
	x.attempts.Target, status = x.server.ResolveTarget(r)
	if status != 0 {
		return x.statusOrEvalError(status)
	}
	x.dial = dial
	if r.Explanation == nil {
		x.narrowConfig()
	}
	x.attempts.Begin(connpool.RetryLimits{Tries: conf.NextUpstreamTries, Timeout: conf.NextUpstreamTimeout}, r)
	if r.Explanation != nil {
		x.attempts.Pool = x.attempts.Pool.CloneForDryRun()
	}
	x.attempts.PickArgs.ClientAddr = r.Client
	return x.runAttempts()
}

// runAttempts tries peers until one succeeds or no retry is allowed.
func (x *session) runAttempts() (status int) {
	r := &x.r
	err := x.attempts.Run(x)
	mayWait := r.Explanation == nil && !r.IsUDPSession // a UDP session would hold up the datagrams of others
	for err != nil && mayWait && x.attempts.ExpectsReplacement(err) && x.attempts.AwaitReplacement(nil) {
		err = x.attempts.Run(x)
	}
	if err == nil {
		x.mustReleasePeer = true
		return 0
	}
	if err != connpool.ErrAttemptsExhausted {
		r.Attempts = append(r.Attempts, request.Attempt{Addr: x.attempts.Target.Name, UpstreamStats: x.attempts.Target.Stats, ConnectTime: -1, HeaderTime: -1})
		r.UpstreamURL = []byte(x.attempts.Target.Name)
		r.Logf(errorlog.Error, "%v while connecting to upstream", err)
		if x.attempts.Pool.IsFull(x.attempts.Now) {
			r.RecordRefusal(502, "max_conns", "")
		}
	}
	return x.statusOrEvalError(502)
}

// Pick selects the upstream peer for the session's next connection attempt. It implements connpool.Attempter.
func (x *session) Pick() (peer *upstream.Peer, err error) {
	a := &x.attempts
	if x.r.ExplainEnabled() {
		peer, err = x.pickPeerAndExplain()
	} else {
		peer, err = a.Pool.Pick(&a.PickArgs)
	}
	if a.PickArgs.MustBorrowSlot() {
		peer, a.Pool, err = upstream.WaitForPeer(&a.PickArgs, upstream.WaitOptions{Pool: a.Target.PeerPool, Now: wire.Now})
		a.Now = wire.Now()
		a.AttemptStart = a.Now
	}
	return peer, err
}

// Attempt connects to peer p and returns the outcome and whether to try another peer. It implements connpool.Attempter.
func (x *session) Attempt(p *upstream.Peer) (upstream.AttemptOutcome, connpool.RetryDecision) {
	r := &x.r
	if r.Explanation != nil { // a dry run picks a peer but does not connect to it
		return upstream.AttemptOutcome{Now: x.attempts.Now, Kind: outcome.Abandoned, HeaderTime: -1}, connpool.GiveUp
	}
	r.Attempts = append(r.Attempts, request.Attempt{
		Addr:          p.AddrText,
		ServerName:    p.ServerName,
		UpstreamStats: x.attempts.Target.Stats,
		ConnectTime:   -1,
		HeaderTime:    -1,
		ResponseTime:  -1,
	})
	a := &r.Attempts[len(r.Attempts)-1]
	profile, err := x.dialProfile()
	if err == nil && !r.EvalFailed() {
		err = x.dialUnlessLoop(p, profile)
	}
	x.attempts.Now = wire.Now()
	if r.EvalFailed() { // a failed variable evaluation does not count against the upstream server
		return upstream.AttemptOutcome{Now: x.attempts.Now, Kind: outcome.Abandoned, HeaderTime: -1}, connpool.GiveUp
	}
	elapsed := time.Duration(x.attempts.Now - x.attempts.AttemptStart)
	if err == nil {
		a.ConnectTime = elapsed
		x.attempts.PickArgs.CountSession()
		x.route.peer = p
		x.route.validatedAgainstPool = x.attempts.Pool
		if x.attempts.Pool.TimeMetric() == config.LeastTimeConnect {
			x.attempts.Pool.RecordHeaderTime(&x.attempts.PickArgs, elapsed, x.attempts.Now)
		}
		if r.IsUDPSession {
			return upstream.AttemptOutcome{}, connpool.SucceededUnconfirmed
		}
		return upstream.AttemptOutcome{}, connpool.Succeeded
	}
	a.ResponseTime = elapsed
	r.UpstreamURL = []byte(p.AddrText)
	r.LogError(errorlog.Error, connectErrorText(err))
	decision := connpool.GiveUp
	if x.server.Conf.Stream.NextUpstream {
		decision = connpool.Retry
	}
	return endedByError(x.attempts.Now, elapsed, !connpool.IsResourceError(err)), decision
}

// endedByError returns the outcome of an attempt that an error of the peer or of this host has ended.
func endedByError(now int64, elapsed time.Duration, isPeerError bool) upstream.AttemptOutcome {
	kind := outcome.Classify(outcome.Attempt{IsBrokenByServer: isPeerError})
	return upstream.AttemptOutcome{Now: now, Kind: kind, Failed: isPeerError, HeaderTime: -1, ResponseTime: elapsed}
}

// dialUnlessLoop connects to peer p, unless weir keeps proxying the session to itself.
func (x *session) dialUnlessLoop(p *upstream.Peer, profile *connpool.DialProfile) error {
	hop, err := x.nextHop(&p.Addr)
	if err != nil {
		return err
	}
	hop.Announce()
	err = x.dial(p, profile)
	if err != nil {
		hop.Cancel()
	}
	return err
}

// takeHopCount finds out how often weir has proxied a new session to itself.
func (x *session) takeHopCount() {
	x.r.ProxyHops = uint8(x.listenAddress.OwnListener.TakeHopCount(x.r.Conn))
}

func (x *session) nextHop(to *upstream.Addr) (connpool.Hop, error) {
	return x.site.OwnListeners.NextHop(x.r.Conn, int(x.r.ProxyHops), to, x.r.IsUDPSession)
}

// PeerDisabled logs that max_fails has temporarily disabled the peer. It implements connpool.Attempter.
func (x *session) PeerDisabled() {
	x.r.LogError(errorlog.Warn, "upstream server temporarily disabled while connecting to upstream")
}

// dialProfile returns the dial settings for this client, including the PROXY protocol header.
func (x *session) dialProfile() (*connpool.DialProfile, error) {
	conf := x.server.Conf.Stream
	p, err := x.server.Dialer.Profile(&x.r, conf.SSL)
	if err != nil {
		return nil, err
	}
	if len(x.r.Attempts) == 1 || x.server.Conf.ProxySettings.BindDynamic {
		x.bindAddr = p.BindAddr
	}
	if conf.ProxyProtocol == 0 && p.BindAddr == x.bindAddr {
		return p, nil
	}
	own := *p
	own.BindAddr = x.bindAddr
	if conf.ProxyProtocol == 0 {
		return &own, nil
	}
	r := &x.r
	source := r.Conn.Remote
	if r.Client.IsValid() { // a Unix socket client has no valid IP address
		source = clientAddrPort(r)
	}
	own.Preamble, err = listen.AppendProxyHeader(nil, conf.ProxyProtocol, source, r.Conn.Local)
	return &own, err
}

// latencyForLeastTime returns the latency of attempt a that the least_time method compares: the connect time or the time
// to the first byte, as configured.
func (x *session) latencyForLeastTime(a *request.Attempt) time.Duration {
	if x.attempts.Pool.TimeMetric() == config.LeastTimeConnect {
		return a.ConnectTime
	}
	return max(a.HeaderTime, 0)
}

// connectErrorText formats a connect error for the log.
func connectErrorText(err error) string {
	phase := " while connecting to upstream"
	if connpool.IsHandshakeError(err) {
		phase = " while SSL handshaking to upstream"
	}
	if errors.Is(err, wire.ErrTimeout) {
		return "upstream timed out (110: Connection timed out)" + phase
	}
	return err.Error() + phase
}
