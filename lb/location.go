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

// compileLocation compiles one location and records its errors with addError.
func (c *compiler) compileLocation(conf *config.Location) *site.Location {
	if conf.Kind != config.MatchIf && conf.Kind != config.MatchLimitExcept {
		c.scope.block = conf
	}
	l := site.NewLocation(conf, c.g.Generation, c.g.table, c.addError)
	for _, step := range []func(*site.Location) error{c.compileStatusZone, c.compileLogging, c.compileRewrites, c.compileAccess, c.compileResolver, c.compileContent} {
		c.addError(step(l))
	}
	return l
}

// compileLogging opens a location's error and access logs.
func (c *compiler) compileLogging(l *site.Location) (err error) {
	if c.b.options.Logs == nil {
		return nil
	}
	if l.Log, err = c.errorLog(l.Conf.ErrorLogs); err != nil {
		return err
	}
	l.AccessLog, err = c.logs.Open(l.Conf.AccessLogs)
	return err
}

// compileRewrites compiles the rewrite script and the if and limit_except blocks.
func (c *compiler) compileRewrites(l *site.Location) (err error) {
	if l.Script, err = c.compileScript(l.Conf.Rewrite); err != nil {
		return err
	}
	l.Branches = c.compileBranches(l.Script)
	if e := l.Conf.LimitExcept; e != nil {
		l.LimitExcept = &site.LimitExcept{Methods: e.Methods, Body: c.compileLocation(e.Body)}
	}
	return nil
}

// compileScript compiles rewrite directives. It returns nil for an empty list, which costs nothing at run time.
func (c *compiler) compileScript(list []config.Instruction) (*route.Script, error) {
	if len(list) == 0 {
		return nil, nil
	}
	return route.CompileScript(c.table, list)
}

func (c *compiler) compileBranches(s *route.Script) (list []*site.Location) {
	if s == nil {
		return nil
	}
	for _, branch := range s.Branches() {
		list = append(list, c.compileLocation(branch.Body))
	}
	for _, l := range list {
		l.Branches = list
	}
	return list
}

// compileAccess compiles the access phase: realip, limits and access control.
func (c *compiler) compileAccess(l *site.Location) (err error) {
	find := func(host string) ([]netip.Addr, error) { return lookupHost(host) }
	if l.RealIP, err = access.NewRealIP(l.Conf.RealIP, find); err != nil {
		return err
	}
	if l.RealIP != nil {
		l.Handlers = append(l.Handlers, l.RealIP)
	}
	c.addError(c.links.Add(l, &l.Conf.SecureLink, c.g.table))
	c.addError(c.referers.Add(l, &l.Conf.Referers))
	if err := c.compileLimits(l); err != nil {
		return err
	}
	checks, err := c.accessChecks(l)
	c.recordLogins(l.Conf, checks)
	if len(checks) > 0 {
		l.Handlers = append(l.Handlers, access.NewSatisfy(l.Conf.Settings, checks...))
	}
	if len(l.Conf.Require) > 0 {
		q, err := access.NewRequire(l.Conf.Require, c.g.table)
		c.addError(err)
		l.Handlers = append(l.Handlers, q)
	}
	if err == nil && l.Conf.InternalRedirect.Value != "" {
		var to *route.InternalRedirect
		to, err = route.NewInternalRedirect(c.g.table, l.Conf.InternalRedirect)
		l.Handlers = append(l.Handlers, to)
	}
	return err
}

// compileLimits compiles limit_req and limit_conn.
func (c *compiler) compileLimits(l *site.Location) error {
	if len(l.Conf.LimitReq) > 0 {
		h, err := limit.NewRequests(&l.Conf.LimitSettings, c.g.table, c.g.limits)
		if err != nil {
			return err
		}
		l.Handlers = append(l.Handlers, h)
	}
	if len(l.Conf.LimitConn) > 0 {
		h, err := limit.NewConnections(&l.Conf.LimitSettings, c.table, c.limitZones)
		if err != nil {
			return err
		}
		l.Handlers = append(l.Handlers, h)
	}
	return nil
}

// accessChecks compiles the checks that `satisfy` combines, in nginx's order.
func (c *compiler) accessChecks(l *site.Location) (checks []access.Checker, err error) {
	if len(l.Conf.AccessRules) > 0 {
		checks = append(checks, access.Compile(l.Conf.AccessRules))
	}
	basic, err := access.NewBasicAuth(&l.Conf.AuthSettings, c.g.table, c.b.passwords, c.g.conf.ConfPrefix)
	if err != nil {
		return nil, err
	}
	if basic != nil {
		checks = append(checks, basic)
	}
	authRequest, err := access.NewAuthRequest(&l.Conf.SubrequestSettings, c.g.table)
	if authRequest != nil {
		checks = append(checks, authRequest)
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

// compileContent compiles the content handlers.
func (c *compiler) compileContent(l *site.Location) error {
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
		l.Handlers = append(l.Handlers, c.adminHandler(l.Conf))
	case l.Conf.Live || l.Conf.Ready:
		l.Handlers = append(l.Handlers, &probeHandler{c.b, l.Conf.Ready})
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
		if err := c.collectHealthChecks(l, fetcher); err != nil {
			return err
		}
		if h.Source, err = c.wrapWithCache(l, fetcher); err != nil {
			return err
		}
		l.Handlers = append(l.Handlers, h)
	default:
		wants, err := filter.NewQualityFunc(&l.Conf.Coding, c.g.table)
		if err != nil {
			return err
		}
		h, err := static.NewFiles(l.Conf.Settings, static.Options{
			Seek: pseudoStreamingOf(l.Conf), NotFound: c.fallbackDashboard(l.Conf),
			Variables: c.g.table, Location: l.Conf.Pattern, EscapePath: route.AppendEscapedPath, EncodingQuality: wants,
		})
		if err != nil {
			return err
		}
		l.Handlers = append(l.Handlers, h)
	}
	return nil
}

// pseudoStreamingOf returns a location's MP4 or FLV seeking (`?start=`), or nil.
func pseudoStreamingOf(l *config.Location) static.SeekFunc {
	switch l.Films {
	case config.PseudoStreamingMP4:
		return static.MP4(l.Film)
	case config.PseudoStreamingFLV:
		return static.FLV
	}
	return nil
}

// errorLog opens an error log, sharing it between equal settings. If Options.Logs is nil it returns a nil logger, which
// discards messages.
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
	c.g.errorLogs = append(c.g.errorLogs, l)
	return l, nil
}

// rootExists reports whether a request's root directory exists. It is checked before creating a log file whose name has
// variables.
func rootExists(s variable.Source) bool {
	r, ok := s.(*request.Request)
	if !ok || r.Root == nil {
		return false
	}
	info, err := os.Stat(r.RootDir())
	return err == nil && info.IsDir()
}
