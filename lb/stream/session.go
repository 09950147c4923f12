package stream

import (
	"net/netip"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/statuszone"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// session holds the state common to TCP and UDP sessions.
type session struct {
	streams       *Streams
	site          *Site // the stream configuration, to which the session holds a reference; nil once released
	listenAddress *Address
	server        *Server // the default server until SNI selects another
	r             request.Request

	sni     string         // the server name from the TLS handshake or ssl_preread
	preread *prereadValues // results of ssl_preread or mqtt_preread, or nil
	route   sessionRoute

	dial                func(*upstream.Peer, *connpool.DialProfile) error
	attempts            connpool.RetryState
	bindAddr            netip.AddrPort // the local address from proxy_bind, as evaluated for the first attempt
	mustReleasePeer     bool           // an upstream peer was picked and must be released when the session ends
	countedInStatusZone bool           // the session is counted as active in its server's status zone
	handshakeFailed     bool           // the TLS handshake or the verification of the client's certificate failed
}

func (x *session) reset(s *Streams, site *Site, address *Address, socket *listen.Socket) {
	x.streams = s
	x.site = site
	x.listenAddress = address
	x.server = address.DefaultServer
	x.mustReleasePeer = false
	x.countedInStatusZone = false
	x.handshakeFailed = false
	x.sni = ""
	x.preread = nil
	x.route = sessionRoute{listenSocket: socket, validatedAgainstGeneration: site.Number}
}

// initRequest prepares x.r so that variables can be evaluated.
func (x *session) initRequest(info *client.ConnInfo) {
	r := &x.r
	r.Reset(info, x.site.NumVariableSlots)
	r.Start = info.Start
	r.Upstreams = x.site.AllUpstreams
	r.ServerName = x.listenAddress.Name
	x.setServer(x.listenAddress.DefaultServer)
}

func (x *session) setServer(s *Server) {
	x.server = s
	x.r.Location = s.DefaultLocation
	x.r.Log = s.DefaultLocation.Log.ForClient(x.r.Conn.Remote)
	x.r.Host = s.Name
}

// narrowConfig drops the other servers and upstreams, so that a reload can free them while the session lasts.
func (x *session) narrowConfig() {
	x.r.Upstreams = nil
	x.site = x.site.narrow
	x.listenAddress = x.listenAddress.narrow
}

// countActiveInStatusZone counts the session as active in its server's status zone. Call it once server selection is
// complete.
func (x *session) countActiveInStatusZone() {
	if x.r.Explanation == nil {
		x.countedInStatusZone = true
		x.server.StatusZone.BeginRequest(x.r.Conn.Number)
	}
}

// evalRateLimits returns proxy_upload_rate and proxy_download_rate; 0 means unlimited.
func (x *session) evalRateLimits() (rates [2]int64) {
	for i, text := range x.server.UploadDownloadRates {
		value := text.Value(&x.r)
		if len(value) > 0 && value[0] != '0' {
			rates[i], _ = config.ParseSize(string(value)) // an invalid value means unlimited, as in nginx
		}
	}
	return rates
}

// recordStatsAndLog records the session's statistics and writes the access log. Its connections are already closed.
func (x *session) recordStatsAndLog(status int) {
	r := &x.r
	r.Response.Status = status
	if x.mustReleasePeer {
		a := &r.Attempts[len(r.Attempts)-1]
		x.attempts.EndAttempt(upstream.AttemptOutcome{
			Now: wire.Now(), HeaderTime: x.latencyForLeastTime(a), ResponseTime: a.ResponseTime, BytesSent: a.BytesSent, BytesReceived: a.BytesReceived,
			ConnectTime: a.ConnectTime, FirstByteTime: a.HeaderTime,
		})
	}
	done := statuszone.RequestResult{Status: status, Responded: true, BytesReceived: r.HeaderLength, BytesSent: r.Response.BytesSent}
	if x.countedInStatusZone {
		x.countedInStatusZone = false
		x.server.StatusZone.EndRequest(r.Conn.Number, done)
	} else {
		x.server.StatusZone.RecordRequest(r.Conn.Number, done)
	}
	if r.Explanation == nil {
		r.RecordStats(x.server.DefaultLocation.Stats, x.outcome(status), time.Since(r.Start), x.connectTime())
		if r.Refusal.Status != 0 && x.streams.traceRefusal != nil {
			x.streams.traceRefusal(r, x.server.DefaultLocation.Stats)
		}
	}
	r.ReleaseLimitConnSlots() // release the limit_conn slots before the access log entry is written
	x.server.DefaultLocation.AccessLog.Write(r)
	x.release()
}

// outcome returns how the session has ended for its client. A failed handshake has status 500 even if the client sent garbage; the
// handshake counters tell whose fault it was.
func (x *session) outcome(status int) outcome.Kind {
	isEmpty := x.r.Response.BytesSent == 0 && !x.r.IsUDPSession // many UDP protocols have no responses
	if x.handshakeFailed || (status == 200 && isEmpty) {
		return outcome.Rejected
	}
	return outcome.Classify(outcome.Attempt{Status: status})
}

// connectTime returns the time that it took to connect to a peer, including failed attempts, or -1 without attempts.
func (x *session) connectTime() (total time.Duration) {
	if len(x.r.Attempts) == 0 {
		return -1
	}
	for i := range x.r.Attempts {
		if a := &x.r.Attempts[i]; a.ConnectTime >= 0 {
			total += a.ConnectTime
		} else {
			total += max(a.ResponseTime, 0)
		}
	}
	return total
}

// release frees the resources that the session still holds. After a panic, none of them may have been freed yet.
func (x *session) release() {
	x.attempts.EndAttempt(upstream.AttemptOutcome{Now: wire.Now(), HeaderTime: -1})
	x.r.ReleaseLimitConnSlots()
	if x.countedInStatusZone {
		x.countedInStatusZone = false
		x.server.StatusZone.EndRequest(x.r.Conn.Number, statuszone.RequestResult{})
	}
	if held := x.site; held != nil {
		x.site = nil
		held.ReleaseTunnelRef()
	}
}
