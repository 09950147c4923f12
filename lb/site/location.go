package site

import (
	"bytes"
	"io/fs"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/access"
	"github.com/weir-lb/weir/lb/accesslog"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/filter"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/static"
	"github.com/weir-lb/weir/lb/statuszone"
	"github.com/weir-lb/weir/lb/variable"
)

// Location is a compiled location. The settings of a server, an `if` or a `limit_except` block are represented as
// unnamed locations.
type Location struct {
	Conf        *config.Location
	Generation  *Generation
	Script      *route.Script
	Branches    []*Location // bodies of the script's `if` blocks, which all share this list
	LimitExcept *LimitExcept
	RealIP      *access.RealIP
	Handlers    []request.Handler // realip, limits, access and content, in this order

	Zone       *statuszone.Zone // status zone, or nil
	Log        *errorlog.Logger
	AccessLog  *accesslog.Log
	ErrorPages *route.ErrorPages
	Filters    filter.Chain
	Trailers   filter.Trailers

	Types           static.Types
	ServerTokens    *variable.Template
	ShowVersion     bool // the Server header has weir's name and version
	KeepaliveHeader []byte
	Root            *variable.Template
	AliasPrefixLen  int // bytes of the path that an alias replaces, or -1 for all
	noKeepalive     keepaliveDisable
	opener          static.Opener
	Resolver        *config.Resolver // with name server addresses resolved; nil if there is none
}

// LimitExcept is a limit_except block.
type LimitExcept struct {
	Methods []string
	Body    *Location
}

// Allows reports whether method is exempt from the block's restrictions.
func (e *LimitExcept) Allows(method []byte) bool {
	for _, m := range e.Methods {
		if m == string(method) {
			return true
		}
	}
	return false
}

// keepaliveDisable holds the browsers listed in keepalive_disable.
type keepaliveDisable struct{ msie6, safari bool }

// NewLocation compiles a location's response and client connection settings. It passes the error of each step, which
// may be nil, to report.
func NewLocation(conf *config.Location, g *Generation, table *variable.Table, report func(error)) *Location {
	l := &Location{Conf: conf, Generation: g, Types: static.NewTypes(conf.Settings)}
	if l.AliasPrefixLen = len(conf.Root.Prefix); conf.Root.Alias && l.AliasPrefixLen == 0 {
		l.AliasPrefixLen = -1
	}
	if s := conf.KeepaliveHeader; s > 0 {
		l.KeepaliveHeader = []byte("timeout=" + strconv.Itoa(int(s/time.Second)))
	}
	for _, word := range conf.KeepaliveDisable {
		l.noKeepalive.msie6 = l.noKeepalive.msie6 || word == "msie6"
		l.noKeepalive.safari = l.noKeepalive.safari || word == "safari"
	}
	report(l.compileTemplates(table))
	l.Filters = filter.Compile(conf, table, report)
	var err error
	l.opener, err = static.NewOpener(conf.Symlinks, table)
	report(err)
	l.Trailers, err = filter.NewTrailers(conf, table)
	report(err)
	l.ErrorPages, err = route.CompileErrorPages(table, conf.ErrorPages)
	report(err)
	return l
}

// compileTemplates compiles the settings that may contain variables.
func (l *Location) compileTemplates(table *variable.Table) error {
	for _, t := range []struct {
		conf config.Text
		to   **variable.Template
	}{
		{l.Conf.ServerTokens, &l.ServerTokens}, {l.Conf.Root.Path, &l.Root},
	} {
		if t.conf.IsZero() {
			continue
		}
		if t.to == &l.Root && !l.Conf.Root.Alias { // the URI supplies the slash
			t.conf.Value = strings.TrimSuffix(t.conf.Value, "/")
		}
		x, err := variable.Compile(table, t.conf.Value)
		if err != nil {
			return t.conf.Pos.Errorf("%v", err)
		}
		*t.to = x
	}
	token, static := l.ServerTokens.Static()
	l.ShowVersion = static && (string(token) == tokenOn || string(token) == tokenBuild)
	return nil
}

// HasErrorPage implements request.Location.
func (l *Location) HasErrorPage(status int) bool {
	return l.ErrorPages.Has(status)
}

// TransformsBody implements request.Location.
func (l *Location) TransformsBody(r *request.Request) bool { return l.Filters.Rewrites(r) }

// Validators implements request.ValidatorOverrider.
func (l *Location) Validators(r *request.Request, v request.Validators) request.Validators {
	return l.Filters.Validators(r, v)
}

// Retain implements request.Location. The calling request holds a reference, so the generation has not been retired.
func (l *Location) Retain() (release func()) {
	l.Generation.Retain()
	return l.Generation.Release
}

// KeepaliveDisabled reports whether keepalive_disable applies to the client.
func (l *Location) KeepaliveDisabled(r *request.Request) bool {
	if !l.noKeepalive.msie6 && !l.noKeepalive.safari {
		return false
	}
	agent, ok := r.Header.Get(request.HeaderUserAgent)
	if !ok {
		return false
	}
	if l.noKeepalive.msie6 && r.MethodID == request.MethodPost && request.IsMSIE6(agent) {
		return true
	}
	return l.noKeepalive.safari && bytes.Contains(agent, []byte("Safari/")) && bytes.Contains(agent, []byte("Mac OS X")) &&
		!bytes.Contains(agent, []byte("Chrome"))
}

// ServerToken returns the value of the Server header. full is the value that includes weir's version.
func (l *Location) ServerToken(r *request.Request, full []byte) []byte {
	if l.ShowVersion {
		return full
	}
	switch token := l.ServerTokens.Value(r); string(token) {
	case tokenOn, tokenBuild: // set by a variable
		return full
	case "off":
		return tokenOff
	default:
		return token
	}
}

// The server_tokens values that reveal weir's version.
const tokenOn, tokenBuild = "on", "build"

var tokenOff = []byte("weir")

// Stat implements route.FileStatter.
func (l *Location) Stat(r *request.Request, name []byte) (fs.FileInfo, error) {
	return l.opener.Stat(r, name)
}

// UserID implements filter.UserIDSite.
func (l *Location) UserID() *config.UserID { return &l.Conf.UserID }

// Browsers implements request.BrowserConfigProvider.
func (l *Location) Browsers() *config.Browsers { return &l.Conf.Browsers }
