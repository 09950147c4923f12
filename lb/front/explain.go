package front

import (
	"io"
	"net/netip"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/access"
	"github.com/weir-lb/weir/lb/cert"
	"github.com/weir-lb/weir/lb/limit"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/static"
	"github.com/weir-lb/weir/lb/variable"
)

// DryRunRequest is a synthetic request for Explain.
type DryRunRequest struct {
	Address *site.Address
	Name    string         // name of Address
	Local   netip.AddrPort // IP and port of Address
	Client  netip.Addr
	TLS     bool
	Host    string // SNI name
	Header  []byte
}

// Explain traces a request through generation g, step by step, up to the peer that it would be sent to.
func (f *Front) Explain(g *site.Generation, m *DryRunRequest) []string {
	x := &dryRunExchange{}
	c := &x.conn
	c.front, c.address = f, m.Address
	c.plainOnTLSPort = m.Address.TLS && !m.TLS
	c.Remote, c.Local = netip.AddrPortFrom(m.Client, 50000), m.Local
	c.RemoteText = m.Client.AppendTo(nil)
	if m.TLS {
		c.sni, _, _ = m.Address.ServerForSNI([]byte(ascii.ToLower(m.Host)))
		c.Info.TLS = &cert.Info{}
	}
	x.begin(c, g)
	r := &x.r
	r.Explanation = &request.Explanation{}
	r.Out = x
	r.Explainf("address: %s", m.Name)
	if _, bad := m.Address.ParseRequest(r, m.Header); bad != nil {
		x.rejectMalformed(bad)
		return r.Explanation.Lines
	}
	r.Body.Source = x
	x.handle()
	return r.Explanation.Lines
}

// dryRunExchange is the exchange of a DryRunRequest.
type dryRunExchange struct {
	exchange
	request.DiscardWriter // discards all output except the header
	conn                  conn
}

// explainServer reports which virtual server was selected and why.
func (x *exchange) explainServer() {
	name := string(x.srv.Name)
	if name == "" {
		name = "without a name"
	}
	x.r.Explainf("server: %s, %s, in %s", name, x.serverMatchReason(), x.srv.Conf.Pos)
}

// serverMatchReason describes which server name matched.
func (x *exchange) serverMatchReason() string {
	host := string(x.r.Host)
	if host == "" {
		return "the default server, since the request names no host"
	}
	for _, n := range x.srv.Conf.Names {
		if matchesName(&n, host) {
			return "by the name " + n.Name + " for " + host
		}
	}
	for _, n := range x.srv.Conf.Names {
		if n.Kind == config.NameRegex && matchesRegex(&n, host) {
			return "by the expression ~" + n.Name + " for " + host
		}
	}
	return "the default server, since none has the name " + host
}

// matchesName reports whether an exact or wildcard server name matches host.
func matchesName(n *config.ServerName, host string) bool {
	switch n.Kind {
	case config.NameExact:
		return n.Name == host
	case config.NameLeading:
		return strings.HasSuffix(host, n.Name[1:])
	case config.NameDot:
		return host == n.Name[1:] || strings.HasSuffix(host, n.Name)
	case config.NameTrailing:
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
	conf := x.loc.Conf
	how := ""
	switch conf.Kind {
	case config.MatchPrefix:
		how = conf.Pattern + ", the longest prefix of " + string(x.r.Path)
		if conf.Pattern == "" {
			x.r.Explainf("location: none fits %s; the settings of the server hold", x.r.Path)
			return
		}
	case config.MatchExact:
		how = "= " + conf.Pattern + ", exactly"
	case config.MatchNoRegex:
		how = "^~ " + conf.Pattern + ", the longest prefix of " + string(x.r.Path)
	case config.MatchRegex:
		how = "~ " + conf.Pattern + ", the first expression that fits " + string(x.r.Path)
	case config.MatchRegexNoCase:
		how = "~* " + conf.Pattern + ", the first expression that fits " + string(x.r.Path)
	case config.MatchNamed:
		how = conf.Pattern + ", by its name"
	case config.MatchIf:
		how = "if, whose condition holds"
	case config.MatchLimitExcept:
		how = "limit_except, for " + string(x.r.MethodName())
	}
	x.r.Explainf("location: %s, in %s", how, conf.Pos)
}

// explainContent reports the content handler, or a handler that runs before it.
func (x *exchange) explainContent(h request.Handler, last bool) {
	conf := x.loc.Conf
	switch {
	case !last:
		x.explainPreContent(h)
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
	case conf.Proxy != nil && conf.Proxy.GRPC:
		x.r.Explainf("content: grpc_pass %s in %s", conf.Proxy.URL.Value, conf.Proxy.Pos)
	case conf.Proxy != nil:
		x.r.Explainf("content: proxy_pass %s in %s", conf.Proxy.URL.Value, conf.Proxy.Pos)
	default:
		x.r.Explainf("content: files below %s", x.loc.Root.Value(&x.r))
	}
}

// explainPreContent reports a handler that runs before the content phase.
func (x *exchange) explainPreContent(h request.Handler) {
	switch h.(type) {
	case *access.RealIP:
		x.r.Explainf("realip: the connection is from %s", x.r.ClientText)
	case *limit.Requests:
		x.r.Explainf("limit_req: %d limits", len(x.loc.Conf.LimitReq))
	case *limit.Connections:
		x.r.Explainf("limit_conn: %d limits", len(x.loc.Conf.LimitConn))
	case *access.Satisfy:
		if rules := len(x.loc.Conf.AccessRules); rules > 0 {
			x.r.Explainf("access: %d rules of allow and deny, for %s", rules, x.r.ClientText)
		}
	case *static.TryFiles:
		x.r.Explainf("try_files: in %s", x.loc.Conf.TryFiles.Pos)
	}
}

// explainOutcome reports the response of a rewrite script.
func (x *exchange) explainOutcome(o *route.Result) {
	switch {
	case o.Location != nil:
		x.r.Explainf("return: status %d, to %s", o.Status, o.Location)
	case len(o.Body) > 0:
		x.r.Explainf("return: status %d with a text", o.Status)
	default:
		x.r.Explainf("return: status %d", o.Status)
	}
}

// WriteHeader implements request.ResponseWriter. It describes the response instead of sending it.
func (x *dryRunExchange) WriteHeader() error {
	x.finalizeHeader()
	if x.mustAbort() {
		return request.ErrEvaluation
	}
	p := &x.r.Response
	p.HeadersSent = true
	if len(p.Location) > 0 {
		x.r.Explainf("reply: %d, Location: %s", p.Status, p.Location)
		return nil
	}
	x.r.Explainf("reply: %d", p.Status)
	return nil
}

// Next implements request.BodySource. The body is always empty, regardless of the headers.
func (x *dryRunExchange) Next() ([]byte, error) { return nil, io.EOF }

// ReadIfComplete implements request.BodySource.
func (x *dryRunExchange) ReadIfComplete() ([]byte, bool) { return nil, true }

// Cancel implements request.BodySource.
func (x *dryRunExchange) Cancel() {}
