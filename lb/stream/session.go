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

// session is one client on its way to a server, whatever carries its bytes.
type session struct {
	streams *Streams
	site    *Site // held; nil: no longer
	address *Address
	server  *Server // the default one until the client has named another
	r       request.Request

	sni     string         // the server name from the TLS handshake or ssl_preread
	preread *prereadValues // nil without preread
	route   routing

	dial  func(*upstream.Peer, *connect.Profile) error
	way   connect.Attempts
	from  netip.AddrPort // proxy_bind of the first attempt
	on    bool           // a server has answered, and is to be given back
	lasts bool           // see last
}

// start begins a session, perhaps in the memory of one that has ended.
func (x *session) start(s *Streams, site *Site, address *Address, socket *listen.Socket) {
	x.streams, x.site, x.address, x.server, x.on, x.lasts = s, site, address, address.Default, false, false
	x.sni, x.preread, x.route = "", nil, routing{socket: socket, site: site}
}

// begin makes the session ready to be asked for variables.
func (x *session) begin(info *client.Info) {
	r := &x.r
	r.Reset(info, x.site.Slots)
	r.Start, r.ServerName = info.Start, x.address.Name
	x.enter(x.address.Default)
}

// enter makes the settings of a server hold.
func (x *session) enter(s *Server) {
	x.server = s
	x.r.Site, x.r.Log, x.r.Host = s.Own, s.Own.Log, s.Name
}

// last notes that the session has its server, in whose zone it counts as one in work, and may take a while.
func (x *session) last() {
	if x.r.Explanation == nil {
		x.lasts = true
		x.server.Zone.Begin(x.r.Conn.Number)
	}
}

// rates are proxy_upload_rate and proxy_download_rate; 0: any.
func (x *session) rates() (rates [2]int64) {
	for i, text := range x.server.Rates {
		value := text.Value(&x.r)
		if len(value) > 0 && value[0] != '0' {
			rates[i], _ = config.ParseSize(string(value)) // what is none is no limit, as in nginx
		}
	}
	return rates
}

// end counts the session and writes it down. Its connections have ended.
func (x *session) end(status int) {
	r := &x.r
	r.Reply.Status = status
	if x.on {
		a := &r.Attempts[len(r.Attempts)-1]
		x.way.End(upstream.Outcome{
			Now: wire.Now(), HeaderTime: x.measured(a), ResponseTime: a.Response, Sent: a.Sent, Received: a.Received,
			Connect: a.Connect, FirstByte: a.Header,
		})
	}
	done := statuszone.Done{Status: status, Answered: true, Received: r.Length, Sent: r.Reply.Sent}
	if x.lasts {
		x.lasts = false
		x.server.Zone.End(r.Conn.Number, done)
	} else {
		x.server.Zone.Count(r.Conn.Number, done)
	}
	r.LeavePlaces() // before the log line, which says that the session has ended
	x.server.Own.Access.Write(r)
	x.leave()
}

// leave gives back what the session still holds: all of it after a fault.
func (x *session) leave() {
	x.way.End(upstream.Outcome{Now: wire.Now(), HeaderTime: -1})
	x.r.LeavePlaces()
	if x.lasts {
		x.lasts = false
		x.server.Zone.End(x.r.Conn.Number, statuszone.Done{})
	}
	if held := x.site; held != nil {
		x.site = nil
		held.LeaveTunnel()
	}
}
