package front

import (
	"os"
	"time"

	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/site"
)

// exchange is the protocol-independent state of one request and its response. Protocol differences are behind
// request.ResponseWriter and request.BodySource.
type exchange struct {
	r       request.Request
	c       *conn
	gen     *site.Generation
	address *site.Address // belongs to gen, as does sni
	sni     *site.Server  // the server selected by SNI, or nil
	srv     *site.Server
	loc     *site.Location

	inErrorPage      bool
	malformed        bool
	tunnel           bool // the client side has switched protocols
	requestTruncated bool // the request never completed and gets no response
	reset            bool // close the connection with a TCP RST
	clientGone       bool // the client disconnected during a limit_rate delay
	counted          bool // counted as an active request
	noKeepalive      bool // a location that was visited disables keepalive
	inStatusZone     bool // counted as active in its server's status zone

	aborts uint8 // number of failed evaluations; see abort
}

// begin prepares x for a new request on c.
func (x *exchange) begin(c *conn, g *site.Generation) {
	x.initState(c, g, c.address, c.sni)
	x.r.Reset(&c.Info, g.Slots)
	x.r.Chain = x
	x.r.Requests, x.r.Start = uint64(c.requests), time.Now()
	x.r.Log = c.address.Default.DefaultLocation.Log
}

// initState resets x and sets its connection, generation and address.
func (x *exchange) initState(c *conn, g *site.Generation, a *site.Address, sni *site.Server) {
	x.c, x.gen, x.address, x.sni, x.srv, x.loc = c, g, a, sni, nil, nil
	x.aborts = 0
	x.inErrorPage, x.malformed, x.tunnel, x.requestTruncated, x.reset, x.clientGone, x.noKeepalive, x.inStatusZone = false, false, false, false, false, false, false, false
}

// markActive counts the request as active.
func (x *exchange) markActive() {
	x.counted = true
	x.c.front.activeRequests.Add(1)
}

// markInactive releases the request's limit_conn slots and undoes markActive, if it was called.
func (x *exchange) markInactive() {
	x.r.ReleaseConnSlots()
	if x.counted {
		x.counted = false
		x.c.front.activeRequests.Add(-1)
	}
}

// release releases the request's resources and its generation.
func (x *exchange) release() {
	x.r.Release()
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

// clearRefs drops all references to the connection and configuration before x is pooled.
func (x *exchange) clearRefs() {
	x.c, x.gen, x.address, x.sni, x.srv, x.loc, x.r.Conn = nil, nil, nil, nil, nil, nil, nil
}

// rejectMalformed responds to a malformed request.
func (x *exchange) rejectMalformed(bad *request.Error) {
	x.srv, x.loc = x.address.Default, x.address.Default.DefaultLocation
	r := &x.r
	r.ServerName, r.Location, r.Log = x.srv.Name, x.loc, x.loc.Log
	r.LogError(errorlog.Info, bad.Error())
	r.Response.Close = true
	r.Body.Framing = request.FramingNone
	x.malformed = true
	if x.requestTruncated {
		r.Response.Status, r.Response.Aborted = bad.Status, true
		return
	}
	x.sendBuiltinPage(bad.Status)
}

// markTimedOut applies reset_timedout_connection after a client timeout or status 444.
func (x *exchange) markTimedOut() { x.reset = x.reset || x.loc.Conf.ResetTimedoutConnection }

// finalizeHeader fixes the response's status and headers. Every Begin calls it.
func (x *exchange) finalizeHeader() {
	r := &x.r
	p := &r.Response
	if r.StatusOverride != 0 {
		if hasNoBody(p.Status) { // the error page has no body, but the original status makes clients expect one
			p.NoBody, p.Length = true, 0
		}
		p.Status, p.Reason = r.StatusOverride, nil
	}
	if r.MethodID == request.MethodHead || hasNoBody(p.Status) {
		p.NoBody = true
	}
	x.loc.Filters.Header(r)
	p.SetMultipartHeader()
}

// hasNoBody reports whether responses with this status never have a body (RFC 9110, 6.4.1).
func hasNoBody(status int) bool { return status == 204 || status == 304 || status < 200 }

// serverToken returns the value of the Server header.
func (x *exchange) serverToken() []byte { return x.loc.ServerToken(&x.r, x.c.front.serverToken) }

// checkBodySize enforces client_max_body_size on a body of unknown length.
func (x *exchange) checkBodySize(n int) error {
	limit := x.loc.Conf.ClientMaxBodySize
	if limit == 0 || x.r.Body.Length >= 0 || x.r.Body.Received+int64(n) <= limit {
		return nil
	}
	x.r.LogError(errorlog.Error, "client intended to send too large chunked body: "+
		itoa(x.r.Body.Received)+"+"+itoa(int64(n))+" bytes")
	return clientError(413, "")
}

func clientError(status int, reason string) *request.Error {
	return &request.Error{Source: request.Downstream, Status: status, Reason: reason}
}

// copyFile sends part of a file through a buffer, without sendfile.
func (x *exchange) copyFile(out request.ResponseWriter, f *os.File, offset, n int64) error {
	buf := x.c.front.getExchange()
	defer x.c.front.putExchange(buf)
	return request.CopyFile(out, f, offset, n, buf.in)
}
