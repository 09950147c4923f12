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

// Location is one compiled location, or the settings of a server, an `if` or
// a `limit_except` block, which are nameless locations.
type Location struct {
	Conf       *config.Location
	Generation *Generation
	Script     *route.Script
	Branches   []*Location // bodies of the script's `if` blocks; each of them has the same
	Except     *LimitExcept
	RealIP     *access.RealIP
	Handlers   []request.Handler // realip, limits, access and content, in this order

	Zone     *statuszone.Zone // counts its requests; nil: none does
	Log      *errorlog.Logger
	Access   *accesslog.Log
	Pages    *route.ErrorPages
	Filters  filter.Chain
	Trailers filter.Trailers

	Types           static.Types
	ServerTokens    *variable.Text
	UsualToken      bool // it names weir and its version
	KeepaliveHeader []byte
	Root            *variable.Text
	AliasCut        int // bytes of the path that an alias replaces, -1: all
	shuns           shuns
	opener          static.Opener
	Resolver        *config.Resolver // with the addresses of its name servers; nil: none
}

// LimitExcept is a limit_except block.
type LimitExcept struct {
	Methods []string
	Body    *Location
}

// Allows tells whether the block lets a method be.
func (e *LimitExcept) Allows(method []byte) bool {
	for _, m := range e.Methods {
		if m == string(method) {
			return true
		}
	}
	return false
}

// shuns are the browsers whose connections are not kept open.
type shuns struct{ msie6, safari bool }

// NewLocation compiles what of a location concerns replies and the client's
// connection; fault is told of each mistake.
func NewLocation(conf *config.Location, g *Generation, table *variable.Table, fault func(error)) *Location {
	l := &Location{Conf: conf, Generation: g, Types: static.NewTypes(conf.Settings)}
	if l.AliasCut = len(conf.Root.Prefix); conf.Root.Alias && l.AliasCut == 0 {
		l.AliasCut = -1
	}
	if s := conf.KeepaliveHeader; s > 0 {
		l.KeepaliveHeader = []byte("timeout=" + strconv.Itoa(int(s/time.Second)))
	}
	for _, word := range conf.KeepaliveDisable {
		l.shuns.msie6 = l.shuns.msie6 || word == "msie6"
		l.shuns.safari = l.shuns.safari || word == "safari"
	}
	fault(l.texts(table))
	l.Filters = filter.Compile(conf, table, fault)
	var err error
	l.opener, err = static.NewOpener(conf.Symlinks, table)
	fault(err)
	l.Trailers, err = filter.NewTrailers(conf, table)
	fault(err)
	l.Pages, err = route.CompileErrorPages(table, conf.ErrorPages)
	fault(err)
	return l
}

// texts compiles settings that may hold variables.
func (l *Location) texts(table *variable.Table) error {
	for _, t := range []struct {
		conf config.Text
		to   **variable.Text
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
	l.UsualToken = static && (string(token) == tokenOn || string(token) == tokenBuild)
	return nil
}

// Catches implements request.Site.
func (l *Location) Catches(status int) bool {
	return l.Pages.Has(status)
}

// Rewrites implements request.Site.
func (l *Location) Rewrites(r *request.Request) bool { return l.Filters.Rewrites(r) }

// Validators implements request.ValidatorSite.
func (l *Location) Validators(r *request.Request, v request.Validators) request.Validators {
	return l.Filters.Validators(r, v)
}

// Hold implements request.Site; it is called while a request holds the
// generation, so that this has not ended.
func (l *Location) Hold() (release func()) {
	l.Generation.Hold()
	return l.Generation.Release
}

// RefusesKeepalive tells whether keepalive_disable names the client.
func (l *Location) RefusesKeepalive(r *request.Request) bool {
	if !l.shuns.msie6 && !l.shuns.safari {
		return false
	}
	agent, ok := r.Head.Get(request.FieldUserAgent)
	if !ok {
		return false
	}
	if l.shuns.msie6 && r.Verb == request.VerbPost && request.IsMSIE6(agent) {
		return true
	}
	return l.shuns.safari && bytes.Contains(agent, []byte("Safari/")) && bytes.Contains(agent, []byte("Mac OS X")) &&
		!bytes.Contains(agent, []byte("Chrome"))
}

// ServerToken is the value of the Server field; full tells weir's version.
func (l *Location) ServerToken(r *request.Request, full []byte) []byte {
	if l.UsualToken {
		return full
	}
	switch token := l.ServerTokens.Value(r); string(token) {
	case tokenOn, tokenBuild: // by a variable
		return full
	case "off":
		return tokenOff
	default:
		return token
	}
}

// The values of server_tokens that let weir tell its version.
const tokenOn, tokenBuild = "on", "build"

var tokenOff = []byte("weir")

// Stat implements route.FileSite.
func (l *Location) Stat(r *request.Request, name []byte) (fs.FileInfo, error) {
	return l.opener.Stat(r, name)
}

// UserID implements filter.UserIDSite.
func (l *Location) UserID() *config.UserID { return &l.Conf.UserID }

// Browsers implements request.BrowserSite.
func (l *Location) Browsers() *config.Browsers { return &l.Conf.Browsers }
