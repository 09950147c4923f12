package httpserver

import (
	"crypto/tls"
	"io"
	"net/netip"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/access"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/dryrun"
	"github.com/weir-lb/weir/lb/limit"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/static"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/lb/variable"
)

// DryRunRequest is a synthetic request that `weir explain` traces through the configuration.
type DryRunRequest struct {
	Address    *site.Address
	ListenName string         // name of the listen address
	LocalAddr  netip.AddrPort // IP and port of Address
	Client     netip.Addr
	TLS        bool
	SNIName    string // SNI name
	RawHeader  []byte

	SkipsAccess bool             // see request.Explanation
	Test        *dryrun.Exchange // likewise
}

// Explain traces a request through generation g, step by step, up to the peer that it would be sent to.
func (f *Front) Explain(g *site.Generation, m *DryRunRequest) *request.Explanation {
	x, ok := f.beginDryRun(g, m)
	e := x.r.Explanation
	switch {
	case !ok:
	case m.Test != nil && m.TLS && x.rejectsHandshake():
		x.r.Explainf("tls: ssl_reject_handshake rejects the name %s", m.SNIName)
	default:
		x.handle()
	}
	if m.Test != nil {
		x.finishTest()
	}
	return e
}

// rejectsHandshake reports whether ssl_reject_handshake applies to the SNI name.
func (x *dryRunExchange) rejectsHandshake() bool {
	if s := x.sniServer; s != nil && (s.Conf.TLS.HasCertificates() || s.Conf.TLS.RejectHandshake) {
		return s.Conf.TLS.RejectHandshake
	}
	return x.listenAddress.DefaultServer.Conf.TLS.RejectHandshake
}

// DryRunLocations returns the locations of the virtual server that a request would reach, and the one that its path
// selects. Both are nil if the request is rejected before that.
func (f *Front) DryRunLocations(g *site.Generation, m *DryRunRequest) (all []*site.Location, selected *site.Location) {
	x, ok := f.beginDryRun(g, m)
	if !ok || x.selectServer() != request.Next {
		return nil, nil
	}
	match, _ := x.findLocation()
	return x.srv.Locations.All(), match.Value
}

// ExplainContent is like Explain, but assumes that the request reaches loc and is served by content, which is loc or
// one of its if blocks. Rewrite directives run only to set variables and the path, and access is not checked.
func (f *Front) ExplainContent(g *site.Generation, m *DryRunRequest, loc, content *site.Location) *request.Explanation {
	x, ok := f.beginDryRun(g, m)
	if ok && x.selectServer() == request.Next {
		x.srv.Script.Run(&x.r, x)
		x.enterLocation(loc)
		loc.RewriteScript.Run(&x.r, x)
		x.enterLocation(content)
		content.Handlers[len(content.Handlers)-1].Serve(&x.r)
	}
	return x.r.Explanation
}

// beginDryRun parses a request into a new exchange. ok is false if the request is malformed.
func (f *Front) beginDryRun(g *site.Generation, m *DryRunRequest) (x *dryRunExchange, ok bool) {
	x = dryRunPool.Get().(*dryRunExchange)
	c := &x.conn
	c.front = f
	c.listenAddress = m.Address
	c.plainHTTPOnTLSPort = m.Address.TLS && !m.TLS
	c.Remote = netip.AddrPortFrom(m.Client, 50000)
	c.Local = m.LocalAddr
	c.RemoteText = m.Client.AppendTo(nil)
	if m.TLS {
		c.sniServer, _, _ = m.Address.ServerForSNI([]byte(ascii.ToLower(m.SNIName)))
		state := tls.ConnectionState{Version: tls.VersionTLS13, CipherSuite: tls.TLS_AES_128_GCM_SHA256, ServerName: m.SNIName}
		asksForCertificate := c.sniServer != nil && c.sniServer.VerifiesClients()
		hasCertificate := asksForCertificate && m.Test != nil && m.Test.Request.Authenticated
		c.ConnInfo.TLS = tlsconfig.NewConnInfo(&state, tlsconfig.VerifyResult{CertPresent: hasCertificate})
	}
	if m.Address.ProxyProtocol {
		c.Proxied = &client.ProxyHeader{Source: c.Remote, Destination: c.Local}
	}
	x.begin(c, &c.ConnInfo, g)
	r := &x.r
	r.Explanation = &request.Explanation{SkipsAccess: m.SkipsAccess, Test: m.Test}
	r.Out = x
	var body request.BodySource = x
	if m.Test != nil {
		recorder := &testClient{dryRunExchange: x, test: m.Test}
		r.Out = recorder
		body = recorder
	}
	r.Explainf("address: %s", m.ListenName)
	if _, bad := m.Address.ParseRequest(r, m.RawHeader); bad != nil {
		x.rejectMalformed(bad)
		return x, false
	}
	r.Body.Source = body
	return x, true
}

// dryRunExchange is the exchange of a DryRunRequest.
type dryRunExchange struct {
	exchange
	request.DiscardWriter // discards all output except the header
	conn                  conn
}

// explainServer reports which virtual server was selected and why.
func (x *exchange) explainServer() {
	x.recordTestServer()
	if x.r.Explanation.OmitsLines() {
		return
	}
	name := string(x.srv.Name)
	if name == "" {
		name = "(unnamed)"
	}
	x.r.Explainf("server: %s, %s, in %s", name, x.serverMatchReason(), x.srv.Conf.Pos)
	x.explainOrigins(x.srv.Conf.Origins)
}

// explainOrigins reports where the directives of a generated block come from.
func (x *exchange) explainOrigins(list []config.Origin) {
	for _, o := range list {
		x.r.Explainf("directives: %s, in %s", strings.Join(o.Directives, ", "), o.Name)
	}
}

// serverMatchReason describes which server name matched.
func (x *exchange) serverMatchReason() string {
	host := string(x.r.Host)
	if host == "" {
		return "default server, because the request has no host"
	}
	for _, n := range x.srv.Conf.Names {
		if matchesName(&n, host) {
			return "server_name " + n.Name + " matches " + host
		}
	}
	for _, n := range x.srv.Conf.Names {
		if n.Kind == config.NameRegex && matchesRegex(&n, host) {
			return "server_name ~" + n.Name + " matches " + host
		}
	}
	return "default server, because no server_name matches " + host
}

// matchesName reports whether an exact or wildcard server name matches host.
func matchesName(n *config.ServerName, host string) bool {
	switch n.Kind {
	case config.NameExact:
		return n.Name == host
	case config.NameLeadingWildcard:
		return strings.HasSuffix(host, n.Name[1:])
	case config.NameDotWildcard:
		return host == n.Name[1:] || strings.HasSuffix(host, n.Name)
	case config.NameTrailingWildcard:
		return strings.HasPrefix(host, n.Name[:len(n.Name)-1])
	}
	return false
}

func matchesRegex(n *config.ServerName, host string) bool {
	x, err := variable.CompileRegex(nil, config.Regex{Pattern: n.Name, NoCase: n.Name != ascii.ToLower(n.Name), Pos: n.Pos})
	if err != nil {
		return false
	}
	found, err := x.Find([]byte(host))
	return err == nil && found != nil
}

// explainLocation reports which location was selected and why.
func (x *exchange) explainLocation() {
	x.recordTestLocation()
	if x.r.Explanation.OmitsLines() {
		return
	}
	conf := x.loc.Conf
	how := ""
	switch conf.Kind {
	case config.MatchPrefix:
		how = conf.Pattern + ", longest prefix match for " + string(x.r.Path)
		if conf.Pattern == "" {
			x.r.Explainf("location: none matches %s; the server block's settings apply", x.r.Path)
			return
		}
	case config.MatchExact:
		how = "= " + conf.Pattern + ", exact match"
	case config.MatchPrefixSkipRegex:
		how = "^~ " + conf.Pattern + ", longest prefix match for " + string(x.r.Path)
	case config.MatchRegex:
		how = "~ " + conf.Pattern + ", first regular expression that matches " + string(x.r.Path)
	case config.MatchRegexNoCase:
		how = "~* " + conf.Pattern + ", first regular expression that matches " + string(x.r.Path)
	case config.MatchNamed:
		how = conf.Pattern + ", named location"
	case config.MatchIfBlock:
		how = "if block whose condition is true"
	case config.MatchLimitExcept:
		how = "limit_except block for method " + string(x.r.MethodName())
	}
	x.r.Explainf("location: %s, in %s", how, conf.Pos)
	x.explainOrigins(conf.Origins)
}

// explainContentHandler adds handler h to the `weir explain` output. If last is set, h is the location's content
// handler; otherwise it runs before that.
func (x *exchange) explainContentHandler(h request.Handler, last bool) {
	conf := x.loc.Conf
	switch {
	case !last:
		x.explainPreContentHandler(h)
	case x.r.Explanation.OmitsLines():
	case conf.OIDCEndpoint != nil:
		x.r.Explainf("content: %s of oidc_provider %s", conf.OIDCEndpoint.Kind, strings.Join(conf.OIDCEndpoint.Providers, ", "))
	case conf.API != config.APIOff:
		x.r.Explainf("content: api")
	case conf.Dashboard:
		x.r.Explainf("content: dashboard")
	case conf.Metrics:
		x.r.Explainf("content: metrics")
	case conf.Live:
		x.r.Explainf("content: live")
	case conf.Ready:
		x.r.Explainf("content: ready")
	case conf.StubStatus:
		x.r.Explainf("content: stub_status")
	case conf.CachePurge != nil:
		x.r.Explainf("content: %s", conf.CachePurge.Kind.DirectiveName("cache_purge"))
	case conf.Proxy != nil:
		x.r.Explainf("content: %s %s in %s", conf.Proxy.Kind.DirectiveName("pass"), conf.Proxy.URL.Value, conf.Proxy.Pos)
	default:
		x.r.Explainf("content: static files from %s", x.loc.Root.Value(&x.r))
	}
}

// explainPreContentHandler adds a handler that runs before the content phase to the `weir explain` output.
func (x *exchange) explainPreContentHandler(h request.Handler) {
	switch h.(type) {
	case *access.RealIP:
		x.r.Explainf("realip: connection address is %s", x.r.ClientAddrText)
	case *limit.RateLimiter:
		x.recordTestLimit(&x.loc.Conf.LimitReqRejection)
		x.r.Explainf("limit_req: %d rate limits apply", len(x.loc.Conf.LimitReq))
	case *limit.ConnLimiter:
		x.recordTestLimit(&x.loc.Conf.LimitConnRejection)
		x.r.Explainf("limit_conn: %d connection limits apply", len(x.loc.Conf.LimitConn))
	case *access.SatisfyHandler:
		if rules := len(x.loc.Conf.AccessRules); rules > 0 {
			x.r.Explainf("access: %d allow/deny rules checked for client %s", rules, x.r.ClientAddrText)
		}
	case *static.TryFiles:
		x.r.Explainf("try_files: in %s", x.loc.Conf.TryFiles.Pos)
	}
}

// explainScriptResult adds the response produced by rewrite-module directives, such as return, to the `weir explain`
// output.
func (x *exchange) explainScriptResult(o *route.ScriptResult) {
	switch {
	case o.Location != nil:
		x.r.Explainf("return: status %d, redirect to %s", o.Status, o.Location)
	case len(o.Body) > 0:
		x.r.Explainf("return: status %d with a body", o.Status)
	default:
		x.r.Explainf("return: status %d", o.Status)
	}
}

// WriteHeader implements request.ResponseWriter. It describes the response instead of sending it.
func (x *dryRunExchange) WriteHeader() error {
	x.finalizeHeader()
	if x.mustAbortOnVariableError() {
		return request.ErrEvaluation
	}
	p := &x.r.Response
	p.HeadersSent = true
	if len(p.Location) > 0 {
		x.r.Explainf("response: %d, Location: %s", p.Status, p.Location)
		return nil
	}
	x.r.Explainf("response: %d", p.Status)
	return nil
}

// Next implements request.BodySource. The body is always empty, regardless of the headers.
func (x *dryRunExchange) Next() ([]byte, error) { return nil, io.EOF }

// ReadIfComplete implements request.BodySource.
func (x *dryRunExchange) ReadIfComplete() ([]byte, bool) { return nil, true }

// Cancel implements request.BodySource.
func (x *dryRunExchange) Cancel() {}
