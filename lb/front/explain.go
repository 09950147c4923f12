package front

import (
	"io"
	"net/netip"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/ascii"
	"github.com/weir-lb/weir/lb/access"
	"github.com/weir-lb/weir/lb/cert"
	"github.com/weir-lb/weir/lb/limit"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/static"
	"github.com/weir-lb/weir/lb/variable"
)

// MadeUp is a request that nobody has sent.
type MadeUp struct {
	Address *site.Address
	Name    string         // of the address
	Local   netip.AddrPort // likewise
	Client  netip.Addr
	TLS     bool
	Host    string // that the handshake names
	Head    []byte
}

// Explain tells which way a request takes through a generation, step by step, up to the peer that it would be sent to.
func (f *Front) Explain(g *site.Generation, m *MadeUp) []string {
	x := &madeUpExchange{}
	c := &x.conn
	c.front, c.address = f, m.Address
	c.misdirected = m.Address.TLS && !m.TLS
	c.Remote, c.Local = netip.AddrPortFrom(m.Client, 50000), m.Local
	c.RemoteText = m.Client.AppendTo(nil)
	if m.TLS {
		c.sni, _, _ = m.Address.Named([]byte(ascii.ToLower(m.Host)))
		c.Info.TLS = &cert.Info{}
	}
	x.begin(c, g)
	r := &x.r
	r.Explanation = &request.Explanation{}
	r.Out = x
	r.Explainf("address: %s", m.Name)
	if _, bad := m.Address.ParseRequest(r, m.Head); bad != nil {
		x.refuse(bad)
		return r.Explanation.Lines
	}
	r.Body.Source = x
	x.handle()
	return r.Explanation.Lines
}

// madeUpExchange is that of a made-up request.
type madeUpExchange struct {
	exchange
	request.Nowhere // but for its head
	conn            conn
}

// explainServer tells which virtual server was chosen and by what.
func (x *exchange) explainServer() {
	name := string(x.srv.Name)
	if name == "" {
		name = "without a name"
	}
	x.r.Explainf("server: %s, %s, in %s", name, x.whyServer(), x.srv.Conf.Pos)
}

// whyServer tells what of its names led to the server.
func (x *exchange) whyServer() string {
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

// matchesName tells whether a server name without an expression fits.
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

// explainLocation tells which location was entered and by what.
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

// explainContent tells what is going to serve the request, or what it passes
// before.
func (x *exchange) explainContent(h request.Handler, last bool) {
	conf := x.loc.Conf
	switch {
	case !last:
		x.explainEntry(h)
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

// explainEntry tells of a handler before the content.
func (x *exchange) explainEntry(h request.Handler) {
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

// explainOutcome tells what a rewrite script answers.
func (x *exchange) explainOutcome(o *route.Outcome) {
	switch {
	case o.Location != nil:
		x.r.Explainf("return: status %d, to %s", o.Status, o.Location)
	case len(o.Body) > 0:
		x.r.Explainf("return: status %d with a text", o.Status)
	default:
		x.r.Explainf("return: status %d", o.Status)
	}
}

// Begin implements request.Out: it tells of the reply instead of sending it.
func (x *madeUpExchange) Begin() error {
	x.finalize()
	if x.mustAbort() {
		return request.ErrEvaluation
	}
	p := &x.r.Reply
	p.HeadSent = true
	if len(p.Location) > 0 {
		x.r.Explainf("reply: %d, Location: %s", p.Status, p.Location)
		return nil
	}
	x.r.Explainf("reply: %d", p.Status)
	return nil
}

// Next implements request.BodySource: there is no body, whatever the head says.
func (x *madeUpExchange) Next() ([]byte, error) { return nil, io.EOF }

// Whole implements request.BodySource.
func (x *madeUpExchange) Whole() ([]byte, bool) { return nil, true }

// Cancel implements request.BodySource.
func (x *madeUpExchange) Cancel() {}
