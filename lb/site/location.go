package site

import (
	"bytes"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/access"
	"github.com/weir-lb/weir/lb/accesslog"
	"github.com/weir-lb/weir/lb/filter"
	"github.com/weir-lb/weir/lb/otel"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/static"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/lb/statuszone"
	"github.com/weir-lb/weir/lb/variable"
)

// Location is a compiled location. The settings of a server, an `if` or a `limit_except` block are represented as
// unnamed locations.
type Location struct {
	Conf               *config.Location
	Generation         *Generation
	RewriteScript      *route.Script
	IfBlocks           []*Location // a Location for each `if` block in this location; those Locations hold this same slice
	LimitExcept        *LimitExcept
	RequestHeaderEdits filter.RequestHeaderEdits // request header changes, applied after RewriteScript
	RealIP             *access.RealIP
	Handlers           []request.Handler // realip, limits, access and content, in this order

	StatusZone           *statuszone.Zone // status zone, or nil
	Stats                *stats.Series    // the location's request statistics; for a stream server, the server's
	IsMonitoringEndpoint bool             // an api, metrics, dashboard, ready or live location, whose requests are not counted in Stats
	Log                  *errorlog.Logger
	ErrorLogTagTemplates []variable.NamedTemplate // from the error_log_tag directives
	SecretReplacer       *strings.Replacer        // removes the values of stored secrets from the error log; nil if there are none
	Tracing              *otel.LocationSettings
	AccessLog            *accesslog.Log
	ErrorPages           *route.ErrorPages
	Filters              filter.Chain
	Trailers             filter.AddedTrailers

	MIMETypes            static.MIMETypes
	ServerTokens         *variable.Template
	ShowVersion          bool // include weir's version in the Server header (server_tokens)
	KeepaliveHeader      []byte
	Root                 *variable.Template
	AliasPrefixLen       int // number of leading path bytes that `alias` replaces, or -1 if it replaces the whole path
	keepaliveDisabledFor keepaliveDisabledBrowsers
	FileOpener           static.FileOpener
	splitPathInfo        *variable.Regex  // fastcgi_split_path_info, or nil
	Resolver             *config.Resolver // the resolver directive, with its name servers' addresses resolved; nil if not configured
	ACMECertificateID    string           // ID of the enclosing server's ACME certificate, for $acme_certificate
}

// LimitExcept is a limit_except block.
type LimitExcept struct {
	Methods       []string
	BlockLocation *Location
}

// Allows reports whether method is listed in limit_except, and so is exempt from the restrictions inside that block.
func (e *LimitExcept) Allows(method []byte) bool {
	return slices.ContainsFunc(e.Methods, func(m string) bool { return m == string(method) })
}

// keepaliveDisabledBrowsers holds the browsers listed in keepalive_disable.
type keepaliveDisabledBrowsers struct{ msie6, safari bool }

// NewLocation compiles a location's response and client connection settings. It passes the error of each compilation
// step, nil or not, to report.
func NewLocation(conf *config.Location, g *Generation, table *variable.Table, report func(error)) *Location {
	l := &Location{Conf: conf, Generation: g, MIMETypes: static.NewMIMETypes(conf.Settings)}
	l.AliasPrefixLen = len(conf.Root.Prefix)
	if conf.Root.Alias && l.AliasPrefixLen == 0 {
		l.AliasPrefixLen = -1
	}
	if s := conf.KeepaliveHeader; s > 0 {
		l.KeepaliveHeader = []byte("timeout=" + strconv.Itoa(int(s/time.Second)))
	}
	l.keepaliveDisabledFor = keepaliveDisabledBrowsers{slices.Contains(conf.KeepaliveDisable, "msie6"), slices.Contains(conf.KeepaliveDisable, "safari")}
	report(l.compileTemplates(table))
	report(l.compileSplitPathInfo(table))
	l.Filters = filter.Compile(conf, table, report)
	var err error
	l.FileOpener, err = static.NewFileOpener(conf.Settings, &g.OpenFiles, table)
	report(err)
	l.Trailers, err = filter.NewAddedTrailers(conf, table)
	report(err)
	l.RequestHeaderEdits, err = filter.NewRequestHeaderEdits(conf, table)
	report(err)
	l.ErrorPages, err = route.CompileErrorPages(table, conf.ErrorPages)
	report(err)
	return l
}

// AssignToRequest makes l the location of r.
func (l *Location) AssignToRequest(r *request.Request) {
	r.Location = l
	r.Log = l.Log
	r.RootIsAlias = l.Conf.Root.Alias
	r.Root = l.Root
	r.AliasPrefixLen = l.AliasPrefixLen
}

// HideSecrets implements request.SecretHider.
func (l *Location) HideSecrets(message string, fields []errorlog.ContextField) string {
	if l.SecretReplacer == nil {
		return message
	}
	for i := range fields {
		fields[i].Value = []byte(l.SecretReplacer.Replace(string(fields[i].Value)))
	}
	return l.SecretReplacer.Replace(message)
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
		if t.to == &l.Root && !l.Conf.Root.Alias { // drop the root's trailing slash, since the URI starts with one
			t.conf.Value = strings.TrimSuffix(t.conf.Value, "/")
		}
		x, err := variable.Compile(table, t.conf.Value)
		if err != nil {
			return t.conf.Pos.Errorf("%v", err)
		}
		*t.to = x
	}
	token, static := l.ServerTokens.ConstantValue()
	l.ShowVersion = static && (string(token) == serverTokensOn || string(token) == serverTokensBuild)
	return nil
}

// ErrorLogTags implements request.LogTagProvider.
func (l *Location) ErrorLogTags() []variable.NamedTemplate { return l.ErrorLogTagTemplates }

// OTel implements otel.TracedLocation.
func (l *Location) OTel() *otel.LocationSettings { return l.Tracing }

// HasErrorPage implements request.Location.
func (l *Location) HasErrorPage(status int) bool { return l.ErrorPages.Has(status) }

// TransformsBody implements request.Location.
func (l *Location) TransformsBody(r *request.Request) bool { return l.Filters.RewritesBody(r) }

// FinalValidators implements request.ValidatorOverrider.
func (l *Location) FinalValidators(r *request.Request, v request.Validators) request.Validators {
	return l.Filters.FinalValidators(r, v)
}

// Retain implements request.Location. The calling request holds a reference, so the generation has not been retired.
func (l *Location) Retain() (release func()) {
	l.Generation.Retain()
	return l.Generation.Release
}

// KeepaliveDisabled reports whether keepalive_disable applies to the client.
func (l *Location) KeepaliveDisabled(r *request.Request) bool {
	if !l.keepaliveDisabledFor.msie6 && !l.keepaliveDisabledFor.safari {
		return false
	}
	agent, ok := r.Header.Get(request.HeaderUserAgent)
	if !ok {
		return false
	}
	if l.keepaliveDisabledFor.msie6 && r.MethodID == request.MethodPost && request.IsMSIE6(agent) {
		return true
	}
	return l.keepaliveDisabledFor.safari && bytes.Contains(agent, []byte("Safari/")) && bytes.Contains(agent, []byte("Mac OS X")) &&
		!bytes.Contains(agent, []byte("Chrome"))
}

// ServerToken returns the value of the Server header. full is the value that includes weir's version.
func (l *Location) ServerToken(r *request.Request, full []byte) []byte {
	if l.ShowVersion {
		return full
	}
	switch token := l.ServerTokens.Value(r); string(token) {
	case serverTokensOn, serverTokensBuild: // a server_tokens value with variables evaluated to "on" or "build"
		return full
	case "off":
		return serverNameWithoutVersion
	default:
		return token
	}
}

// The server_tokens values that reveal weir's version.
const serverTokensOn, serverTokensBuild = "on", "build"

var serverNameWithoutVersion = []byte("weir")

// Stat implements route.FileStatter.
func (l *Location) Stat(r *request.Request, name []byte) (fs.FileMode, error) {
	return l.FileOpener.Stat(r, name)
}

// UserID implements filter.UserIDSettingsProvider.
func (l *Location) UserID() *config.UserID { return &l.Conf.UserID }

// Browsers implements request.BrowserConfigProvider.
func (l *Location) Browsers() *config.BrowserSettings { return &l.Conf.Browsers }
