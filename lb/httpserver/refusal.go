package httpserver

import (
	"errors"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/access"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/static"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/lb/yield"
)

// This file tells the traces what weir has refused, and which requests still wait.

// Pacer implements request.WaitHost.
func (x *exchange) Pacer() *yield.Pacer { return x.c.front.pacer }

// WaitContext implements request.WaitHost.
func (x *exchange) WaitContext() (list *request.WaitList, id []byte, route *stats.Series) {
	if t, ok := x.gen.Tracer.(site.RequestIdentifier); ok {
		id = t.RequestID(&x.r)
	}
	return &x.c.front.Waits, id, x.loc.Stats
}

// Request returns the request of x, for package request.
func (x *exchange) Request() *request.Request { return &x.r }

// refuseWithInfo refuses the request, and logs the reason at level info.
func (x *exchange) refuseWithInfo(status int, directive, message string) request.Action {
	x.r.LogError(errorlog.Info, message)
	x.r.RecordRefusal(status, directive, message)
	return x.r.Reject(status)
}

// recordHandlerRefusal names the directive of a handler that has returned a status. Those that know more have named it themselves.
func (x *exchange) recordHandlerRefusal(h request.Handler) {
	r := &x.r
	status := r.Response.Status
	if status < 400 || r.Response.Aborted {
		return
	}
	conf := x.loc.Conf
	switch h.(type) {
	case *access.SatisfyHandler:
		if conf.Kind == config.MatchLimitExcept && r.Refusal.Directive == access.DenyDirective {
			r.Refusal.Directive = "deny in limit_except"
		}
	case access.AuthRequireHandler:
		r.RecordRefusal(status, "auth_require", "")
	case *static.TryFiles:
		r.RecordRefusal(status, "try_files", "")
	case *static.FileHandler:
		r.RecordRefusal(status, rootDirective(conf), "")
	default:
		x.recordContentRefusal(status)
	}
}

// recordContentRefusal tells the statuses that weir has chosen from those of a server, and from a client's disconnect.
func (x *exchange) recordContentRefusal(status int) {
	r := &x.r
	conf := x.loc.Conf
	var last request.Attempt
	if len(r.Attempts) > 0 {
		last = r.Attempts[len(r.Attempts)-1]
	}
	switch {
	case status >= 500, last.Status == status && last.HeaderTime >= 0:
	case status == 413:
		r.RecordRefusal(status, "client_max_body_size", "")
	case status == 408:
		r.RecordRefusal(status, "client_body_timeout", "")
	case x.requestTruncated:
	case status == 400, conf.Proxy == nil:
		r.RecordRefusal(status, contentDirective(conf), "")
	case status == 403 && last.Error != "":
		r.RecordRefusal(status, conf.Proxy.Kind.DirectiveName("allow_upstream"), "")
	case status == 405:
		r.RecordRefusal(status, conf.Proxy.Kind.DirectiveName("pass"), "")
	}
}

// recordReturn records an error status of the directive return.
func (x *exchange) recordReturn(status int) {
	switch {
	case status < 400:
	case x.loc.Conf.Kind == config.MatchIfBlock:
		x.r.RecordRefusal(status, "return in if", "")
	default:
		x.r.RecordRefusal(status, "return", "")
	}
}

func rootDirective(conf *config.Location) string {
	if conf.Root.Alias {
		return "alias"
	}
	return "root"
}

// contentDirective names a content handler other than the proxy and static files, or is empty.
func contentDirective(conf *config.Location) string {
	switch {
	case conf.OIDCEndpoint != nil:
		return "oidc_provider"
	case conf.CachePurge != nil:
		return conf.CachePurge.Kind.DirectiveName("cache_purge")
	case conf.EmptyGIF:
		return "empty_gif"
	case conf.StubStatus:
		return "stub_status"
	}
	return ""
}

// headerDirective returns the directive that limits a request header which has got status, or "" if the header is malformed.
func headerDirective(status int) string {
	switch status {
	case 408:
		return "client_header_timeout"
	case 414, 494:
		return "large_client_header_buffers"
	}
	return ""
}

func protocolDirective(v request.Version) string {
	if v == request.HTTP30 {
		return "http3"
	}
	return "http2"
}

func (x *exchange) logSendTimeout() {
	x.r.LogClientError(msgSendTimeout)
	x.r.RecordRefusal(408, "send_timeout", "")
}

// recordShedding records that weir has ended an incomplete request, although it looks as if the client had.
func (x *exchange) recordShedding() {
	if x.r.Response.Aborted && x.c.WasShed() {
		x.r.RecordRefusal(408, "", "slow client was closed, because open files or memory are not enough")
	}
}

// traceRefusal samples a connection or stream that weir refuses without a request.
func (c *conn) traceRefusal(refusal request.Refusal) {
	trace := c.front.traceRefusal
	if trace == nil || c.listenAddress == nil {
		return
	}
	x := c.front.getExchange()
	defer c.front.putExchange(x)
	location := c.server().DefaultLocation
	r := &x.r
	r.Reset(&c.ConnInfo, 0)
	r.Start = c.Start
	r.Location = location
	r.Refusal = refusal
	trace(r, location.Stats)
}

// logProtocolError logs and samples a connection or stream that has violated HTTP/2 or HTTP/3, or exceeded a limit of it.
func (c *conn) logProtocolError(level errorlog.Level, message string) {
	c.logf(level, "%s", message)
	refusal := request.Refusal{Status: 400, Message: message}
	if strings.Contains(message, "concurrent streams") {
		refusal.Directive = "http2_max_concurrent_streams"
	}
	c.traceRefusal(refusal)
}

// traceHandshakeError samples a failed TLS handshake.
func (c *conn) traceHandshakeError(err error) {
	refusal, ok := site.HandshakeRefusal(err, "client_header_timeout")
	if errors.As(err, new(certificateLoadError)) {
		refusal.Directive = "ssl_certificate"
	}
	if ok {
		c.traceRefusal(refusal)
	}
}
