package stream

import (
	"net/netip"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/statuszone"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// session holds the state common to TCP and UDP sessions.
type session struct {
	streams *Streams
	site    *Site // holds a reference; nil once released
	address *Address
	server  *Server // the default server until SNI selects another
	r       request.Request

	sni     string         // the server name from the TLS handshake or ssl_preread
	preread *prereadValues // nil without preread
	route   routing

	dial      func(*upstream.Peer, *connect.Profile) error
	attempts  connect.Attempts
	bindAddr  netip.AddrPort // proxy_bind of the first attempt
	connected bool           // a peer is in use and must be released
	active    bool           // see markActive
}

// reset initializes a new or pooled session.
func (x *session) reset(s *Streams, site *Site, address *Address, socket *listen.Socket) {
	x.streams, x.site, x.address, x.server, x.connected, x.active = s, site, address, address.Default, false, false
	x.sni, x.preread, x.route = "", nil, routing{socket: socket, site: site}
}

// initRequest prepares x.r so that variables can be evaluated.
func (x *session) initRequest(info *client.Info) {
	r := &x.r
	r.Reset(info, x.site.Slots)
	r.Start, r.ServerName = info.Start, x.address.Name
	x.setServer(x.address.Default)
}

// setServer applies a server's settings to the session.
func (x *session) setServer(s *Server) {
	x.server = s
	x.r.Location, x.r.Log, x.r.Host = s.DefaultLocation, s.DefaultLocation.Log, s.Name
}

// markActive counts the session as active in the status zone of its final server.
func (x *session) markActive() {
	if x.r.Explanation == nil {
		x.active = true
		x.server.Zone.Begin(x.r.Conn.Number)
	}
}

// rates returns proxy_upload_rate and proxy_download_rate; 0 means unlimited.
func (x *session) rates() (rates [2]int64) {
	for i, text := range x.server.Rates {
		value := text.Value(&x.r)
		if len(value) > 0 && value[0] != '0' {
			rates[i], _ = config.ParseSize(string(value)) // an invalid value means unlimited, as in nginx
		}
	}
	return rates
}

// end records the session's statistics and writes the access log. Its connections are already closed.
func (x *session) end(status int) {
	r := &x.r
	r.Response.Status = status
	if x.connected {
		a := &r.Attempts[len(r.Attempts)-1]
		x.attempts.End(upstream.Outcome{
			Now: wire.Now(), HeaderTime: x.latency(a), ResponseTime: a.Response, Sent: a.Sent, Received: a.Received,
			Connect: a.Connect, FirstByte: a.Header,
		})
	}
	done := statuszone.Result{Status: status, Responded: true, Received: r.Length, Sent: r.Response.Sent}
	if x.active {
		x.active = false
		x.server.Zone.End(r.Conn.Number, done)
	} else {
		x.server.Zone.Count(r.Conn.Number, done)
	}
	r.ReleaseConnSlots() // before the log line announces the end of the session
	x.server.DefaultLocation.AccessLog.Write(r)
	x.release()
}

// release frees whatever the session still holds, which after a panic may be everything.
func (x *session) release() {
	x.attempts.End(upstream.Outcome{Now: wire.Now(), HeaderTime: -1})
	x.r.ReleaseConnSlots()
	if x.active {
		x.active = false
		x.server.Zone.End(x.r.Conn.Number, statuszone.Result{})
	}
	if held := x.site; held != nil {
		x.site = nil
		held.LeaveTunnel()
	}
}
