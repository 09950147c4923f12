package lb

import (
	"net/netip"
	"os"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/access"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/filter"
	"github.com/weir-lb/weir/lb/limit"
	"github.com/weir-lb/weir/lb/proxy"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/static"
	"github.com/weir-lb/weir/lb/variable"
)

// location compiles one location; its faults are noted.
func (c *compiler) location(conf *config.Location) *site.Location {
	if conf.Kind != config.MatchIf && conf.Kind != config.MatchLimitExcept {
		c.scope.block = conf
	}
	l := site.NewLocation(conf, c.g.Generation, c.g.table, c.fault)
	for _, step := range []func(*site.Location) error{c.counting, c.logging, c.rewriting, c.entering, c.resolving, c.serving} {
		c.fault(step(l))
	}
	return l
}

// logging opens the logs.
func (c *compiler) logging(l *site.Location) (err error) {
	if c.b.options.Logs == nil {
		return nil
	}
	if l.Log, err = c.errorLog(l.Conf.ErrorLogs); err != nil {
		return err
	}
	l.Access, err = c.logs.Open(l.Conf.AccessLogs)
	return err
}

// rewriting compiles the script and the locations that it may lead into.
func (c *compiler) rewriting(l *site.Location) (err error) {
	if l.Script, err = c.scriptOf(l.Conf.Rewrite); err != nil {
		return err
	}
	l.Branches = c.branches(l.Script)
	if e := l.Conf.LimitExcept; e != nil {
		l.Except = &site.LimitExcept{Methods: e.Methods, Body: c.location(e.Body)}
	}
	return nil
}

// scriptOf compiles a rewrite phase; an empty one is nil, which costs nothing.
func (c *compiler) scriptOf(list []config.Instruction) (*route.Script, error) {
	if len(list) == 0 {
		return nil, nil
	}
	return route.CompileScript(c.table, list)
}

func (c *compiler) branches(s *route.Script) (list []*site.Location) {
	if s == nil {
		return nil
	}
	for _, branch := range s.Branches() {
		list = append(list, c.location(branch.Body))
	}
	for _, l := range list {
		l.Branches = list
	}
	return list
}

// entering compiles who may ask.
func (c *compiler) entering(l *site.Location) (err error) {
	find := func(host string) ([]netip.Addr, error) { return lookup(host) }
	if l.RealIP, err = access.NewRealIP(l.Conf.RealIP, find); err != nil {
		return err
	}
	if l.RealIP != nil {
		l.Handlers = append(l.Handlers, l.RealIP)
	}
	c.fault(c.links.Add(l, &l.Conf.SecureLink, c.g.table))
	c.fault(c.referers.Add(l, &l.Conf.Referers))
	if err := c.limiting(l); err != nil {
		return err
	}
	checks, err := c.accessChecks(l)
	c.recordLogins(l.Conf, checks)
	if len(checks) > 0 {
		l.Handlers = append(l.Handlers, access.NewSatisfy(l.Conf.Settings, checks...))
	}
	if len(l.Conf.Require) > 0 {
		q, err := access.NewRequire(l.Conf.Require, c.g.table)
		c.fault(err)
		l.Handlers = append(l.Handlers, q)
	}
	if err == nil && l.Conf.InternalRedirect.Value != "" {
		var to *route.Internal
		to, err = route.NewInternal(c.g.table, l.Conf.InternalRedirect)
		l.Handlers = append(l.Handlers, to)
	}
	return err
}

// limiting compiles how often clients may ask, and how much at a time.
func (c *compiler) limiting(l *site.Location) error {
	if len(l.Conf.LimitReq) > 0 {
		h, err := limit.NewRequests(&l.Conf.LimitSettings, c.g.table, c.g.limits)
		if err != nil {
			return err
		}
		l.Handlers = append(l.Handlers, h)
	}
	if len(l.Conf.LimitConn) > 0 {
		h, err := limit.NewConnections(&l.Conf.LimitSettings, c.table, c.zones)
		if err != nil {
			return err
		}
		l.Handlers = append(l.Handlers, h)
	}
	return nil
}

// accessChecks compiles what `satisfy` combines, in nginx's order.
func (c *compiler) accessChecks(l *site.Location) (checks []access.Check, err error) {
	if len(l.Conf.AccessRules) > 0 {
		checks = append(checks, access.Compile(l.Conf.AccessRules))
	}
	basic, err := access.NewBasic(&l.Conf.AuthSettings, c.g.table, c.b.passwords, c.g.conf.ConfPrefix)
	if err != nil {
		return nil, err
	}
	if basic != nil {
		checks = append(checks, basic)
	}
	asked, err := access.NewAuthRequest(&l.Conf.SubrequestSettings, c.g.table)
	if asked != nil {
		checks = append(checks, asked)
	}
	if err != nil {
		return nil, err
	}
	jwt, err := c.tokens.NewJWT(l, &l.Conf.JWT, c.b.tokenKeys, c.g.conf.ConfPrefix)
	if jwt != nil {
		checks = append(checks, jwt)
	}
	return checks, err
}

// serving compiles what makes the content.
func (c *compiler) serving(l *site.Location) error {
	if l.Conf.TryFiles != nil {
		h, err := static.NewTryFiles(l.Conf.TryFiles, l.Conf.Symlinks, c.g.table)
		if err != nil {
			return err
		}
		l.Handlers = append(l.Handlers, h)
	}
	if len(l.Conf.Mirror) > 0 {
		l.Handlers = append(l.Handlers, newMirror(l.Conf.Settings))
	}
	switch {
	case l.Conf.API != config.APIOff || l.Conf.Metrics || l.Conf.Dashboard:
		l.Handlers = append(l.Handlers, c.admin(l.Conf))
	case l.Conf.Live || l.Conf.Ready:
		l.Handlers = append(l.Handlers, &probed{c.b, l.Conf.Ready})
	case l.Conf.EmptyGIF:
		l.Handlers = append(l.Handlers, &static.EmptyGIF{Modified: l.Conf.IfModifiedSince})
	case l.Conf.StubStatus:
		l.Handlers = append(l.Handlers, &stubStatus{c.b.front})
	case l.Conf.Proxy != nil:
		h, err := proxy.New(l.Conf, &c.env)
		if err != nil {
			return err
		}
		fetcher := h.Source.(*proxy.Fetcher)
		if err := c.checking(l, fetcher); err != nil {
			return err
		}
		if h.Source, err = c.cached(l, fetcher); err != nil {
			return err
		}
		l.Handlers = append(l.Handlers, h)
	default:
		wants, err := filter.Wants(&l.Conf.Coding, c.g.table)
		if err != nil {
			return err
		}
		h, err := static.NewFiles(l.Conf.Settings, static.Options{
			Film: filmOf(l.Conf), Missing: c.pageOfAPI(l.Conf),
			Variables: c.g.table, Location: l.Conf.Pattern, EscapePath: route.AppendEscapedPath, Wants: wants,
		})
		if err != nil {
			return err
		}
		l.Handlers = append(l.Handlers, h)
	}
	return nil
}

// filmOf is how films are asked for from a place on.
func filmOf(l *config.Location) static.Film {
	switch l.Films {
	case config.FilmsMP4:
		return static.MP4(l.Film)
	case config.FilmsFLV:
		return static.FLV
	}
	return nil
}

// errorLog opens an error log, once for equal settings. Where no logs are
// opened it is nil, which takes lines and drops them.
func (c *compiler) errorLog(logs []config.ErrorLog) (*errorlog.Logger, error) {
	if c.b.options.Logs == nil {
		return nil, nil
	}
	targets, key, err := errorTargets(logs)
	if err != nil {
		return nil, err
	}
	if l := c.loggers[key]; l != nil {
		return l, nil
	}
	l, err := c.b.options.Logs.Open(targets)
	if err != nil {
		return nil, logs[0].Pos.Errorf("%v", err)
	}
	c.loggers[key] = l
	c.g.errors = append(c.g.errors, l)
	return l, nil
}

// rootExists tells whether the directory that a request is served from
// exists, before a log named by variables is made for it.
func rootExists(s variable.Source) bool {
	r, ok := s.(*request.Request)
	if !ok || r.Root == nil {
		return false
	}
	info, err := os.Stat(r.RootDir())
	return err == nil && info.IsDir()
}
