package front

import (
	"os"
	"time"

	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/site"
)

// exchange is the state of one request on its way through the phases and of its
// reply, whatever protocol brought it. What differs between protocols lies behind request.Out and
// request.BodySource.
type exchange struct {
	r       request.Request
	c       *conn
	gen     *site.Generation
	address *site.Address // of the generation, as is sni
	sni     *site.Server  // the virtual server of the handshake; nil: none
	srv     *site.Server
	loc     *site.Location

	paged   bool // an error page is being made
	refused bool // the request was not well-formed
	tunnel  bool // the client's side has left HTTP
	cutOff  bool // the request does not come to its end, and nobody is answered
	reset   bool // the connection is closed so that the kernel forgets it at once
	left    bool // the client went while the reply was held to limit_rate
	counted bool // as a request in work
	once    bool // a location on the way keeps no connection open
	zoned   bool // as one in work in the zone of its server

	aborts uint8 // how often an evaluation has failed; see abort
}

// begin makes ready for a request that came by the connection; conn is what
// the request may know of it.
func (x *exchange) begin(c *conn, g *site.Generation) {
	x.place(c, g, c.address, c.sni)
	x.r.Reset(&c.Info, g.Slots)
	x.r.Chain = x
	x.r.Requests, x.r.Start = uint64(c.requests), time.Now()
	x.r.Log = c.address.Default.Own.Log
}

// place sets where a request is served of which nothing is known yet.
func (x *exchange) place(c *conn, g *site.Generation, a *site.Address, sni *site.Server) {
	x.c, x.gen, x.address, x.sni, x.srv, x.loc = c, g, a, sni, nil, nil
	x.aborts = 0
	x.paged, x.refused, x.tunnel, x.cutOff, x.reset, x.left, x.once, x.zoned = false, false, false, false, false, false, false, false
}

// count counts the request as one in work.
func (x *exchange) count() {
	x.counted = true
	x.c.front.busy.Add(1)
}

// uncount ends the counting of a request that count has counted; others it leaves
// as they are.
func (x *exchange) uncount() {
	x.r.LeavePlaces()
	if x.counted {
		x.counted = false
		x.c.front.busy.Add(-1)
	}
}

// leave lets go of what the request was lent, and of the generation.
func (x *exchange) leave() {
	x.r.GiveBack()
	switch {
	case x.gen == nil:
		return
	case x.tunnel:
		x.gen.LeaveTunnel()
	default:
		x.gen.Release()
	}
	x.gen = nil
}

// forget drops what belongs to one connection only.
func (x *exchange) forget() {
	x.c, x.gen, x.address, x.sni, x.srv, x.loc, x.r.Conn = nil, nil, nil, nil, nil, nil, nil
}

// refuse answers a request that is not well-formed.
func (x *exchange) refuse(bad *request.Error) {
	x.srv, x.loc = x.address.Default, x.address.Default.Own
	r := &x.r
	r.ServerName, r.Site, r.Log = x.srv.Name, x.loc, x.loc.Log
	r.LogError(errorlog.Info, bad.Error())
	r.Reply.Close = true
	r.Body.Framing = request.FramingNone
	x.refused = true
	if x.cutOff {
		r.Reply.Status, r.Reply.Broken = bad.Status, true
		return
	}
	x.reject(bad.Status)
}

// timedOut notes that the client was too slow, or gets no answer (444), for
// reset_timedout_connection.
func (x *exchange) timedOut() { x.reset = x.reset || x.loc.Conf.ResetTimedoutConnection }

// finalize makes the status and the fields of a reply final; every Begin
// calls it.
func (x *exchange) finalize() {
	r := &x.r
	p := &r.Reply
	if r.ErrStatus != 0 {
		if hasNoBody(p.Status) { // of the page; with the status that is told, clients would wait for one
			p.NoBody, p.Length = true, 0
		}
		p.Status, p.Reason = r.ErrStatus, nil
	}
	if r.Verb == request.VerbHead || hasNoBody(p.Status) {
		p.NoBody = true
	}
	x.loc.Filters.Head(r)
	p.AnnounceParts()
}

// hasNoBody tells whether replies of a status have none (RFC 9110, 6.4.1).
func hasNoBody(status int) bool { return status == 204 || status == 304 || status < 200 }

// serverToken is the value of the Server field.
func (x *exchange) serverToken() []byte { return x.loc.ServerToken(&x.r, x.c.front.serverToken) }

// checkSize bounds a body whose length was not announced.
func (x *exchange) checkSize(n int) error {
	limit := x.loc.Conf.ClientMaxBodySize
	if limit == 0 || x.r.Body.Length >= 0 || x.r.Body.Received+int64(n) <= limit {
		return nil
	}
	x.r.LogError(errorlog.Error, "client intended to send too large chunked body: "+
		itoa(x.r.Body.Received)+"+"+itoa(int64(n))+" bytes")
	return refusal(413, "")
}

func refusal(status int, reason string) *request.Error {
	return &request.Error{Source: request.Downstream, Status: status, Reason: reason}
}

// copyFile sends a part of a file through memory.
func (x *exchange) copyFile(out request.Out, f *os.File, offset, n int64) error {
	buf := x.c.front.takeExchange()
	defer x.c.front.putExchange(buf)
	return request.CopyFile(out, f, offset, n, buf.in)
}
