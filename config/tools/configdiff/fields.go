package configdiff

import (
	"cmp"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

// field is a field of a struct of the model, or of a struct nested in that.
type field struct {
	key      string // "Type.Field"
	group    string // the key of the outermost field that contains it, or else key
	index    []int
	name     string // "*" stands for the prefix of the protocol, such as "proxy_"
	category Category
	isText   bool
}

// Each element of fieldNames is "Type.Field", with "=directive" unless that is the field's name in snake case. The name of a nested struct
// starts the names of its fields, which also inherit its category. A field that is not listed has the category Other.
var fieldNames = map[Category]string{
	Access: `Settings.SatisfyAny=satisfy Settings.RealIP RealIP.From=set_real_ip_from Settings.AuthSettings AuthSettings.JWT=auth_jwt
		AuthSettings.OIDC=auth_oidc AuthOIDC.Provider=auth_oidc JWT.Realm=auth_jwt AuthSettings.Require=auth_require SecureLink.Link=secure_link
		AuthSettings.Referers=valid_referers SubrequestSettings.AuthRequest Listing.AutoIndex=autoindex SymlinkPolicy.Rule=disable_symlinks
		SymlinkPolicy.From=disable_symlinks_from Location.Internal Location.API Location.APIDetails Location.APIRole Location.APITokens
		Location.Metrics Location.Dashboard Location.StubStatus Location.CachePurge=proxy_cache_purge CacheSettings.Purge=*cache_purge
		CacheSettings.PurgeMethod=*cache_purge_method TLS.VerifyClient TLS.VerifyDepth TLS.ClientCertificate TLS.TrustedCertificate TLS.CRL
		TLS.RejectHandshake OCSP.Check=ssl_ocsp HTTP.OIDCProviders=oidc_provider Server.HasTunnel=tunnel_pass`,
	Routing: `Settings.Root Settings.Index Settings.ErrorPages=error_page Settings.RecursiveErrorPages Location.TryFiles Location.Ready
		Location.Live Location.EmptyGIF Location.HealthChecks=health_check SubrequestSettings.Mirror SubrequestSettings.PostAction
		SubrequestSettings.InternalRedirect Settings.FastCGIScript=fastcgi ProxySettings.InterceptErrors ProxySettings.NextUpstream
		ProxySettings.NextUpstreamTries ServerSettings.MergeSlashes StreamServer.Return StreamServer.Pass StreamServer.HealthChecks=health_check
		StreamSettings.NextUpstream=proxy_next_upstream StreamSettings.SSLPreread`,
	RequestHeaders: `ProxySettings.HTTPVersion ProxySettings.Method ProxySettings.SetBody ProxySettings.PassHeaders=*pass_request_headers
		ProxySettings.PassBody=*pass_request_body FilterSettings.RequestHeaderEdits=more_set_input_headers SubrequestSettings.AuthRequestSet
		ServerSettings.UnderscoresInHeaders ServerSettings.IgnoreInvalidHeaders StreamSettings.ProxyProtocol`,
	ResponseHeaders: `FilterSettings.AddHeaders=add_header FilterSettings.AddTrailers=add_trailer FilterSettings.Expires FilterSettings.Charset
		CharsetSettings.Target=charset CharsetSettings.Source=source_charset FilterSettings.ResponseHeaderEdits=more_set_headers
		Settings.DefaultType Settings.Types Settings.ServerTokens Settings.ETag=etag Settings.AbsoluteRedirect Settings.PortInRedirect
		Settings.ServerNameInRedirect Settings.UserID=userid ProxySettings.Redirects=*redirect ProxySettings.RedirectOff
		ProxySettings.CookieDomains=*cookie_domain ProxySettings.CookiePaths=*cookie_path ProxySettings.CookieFlags
		ProxySettings.HideHeaders=*hide_header ProxySettings.PassResponseHeaders=*pass_header CompressionSettings.GzipVary=gzip_vary`,
	Limits: `Settings.ClientMaxBodySize Settings.ClientBodyBufferSize Settings.ClientBodyTimeout Settings.SendTimeout Settings.KeepaliveTimeout
		Settings.KeepaliveTime Settings.KeepaliveRequests Settings.MaxRanges Settings.LimitSettings LimitSettings.LimitReqRejection=limit_req
		LimitSettings.LimitConnRejection=limit_conn FilterSettings.LimitRate FilterSettings.LimitRateAfter ProxySettings.ConnectTimeout
		ProxySettings.SendTimeout ProxySettings.ReadTimeout ProxySettings.Buffering ProxySettings.RequestBuffering ProxySettings.BufferSize
		ProxySettings.Buffers ProxySettings.MaxTempFileSize ProxySettings.LimitRate ProxySettings.NextUpstreamTimeout
		ServerSettings.ClientHeaderTimeout ServerSettings.ClientHeaderBufferSize ServerSettings.LargeHeaderBuffers=large_client_header_buffers
		ServerSettings.MaxHeaders StreamSettings.Timeout=proxy_timeout StreamSettings.UploadRate=proxy_upload_rate
		StreamSettings.DownloadRate=proxy_download_rate StreamSettings.Requests=proxy_requests StreamSettings.Responses=proxy_responses`,
	Caching: `ProxySettings.Cache CacheSettings.Zone=*cache CacheSettings.NoStore=*no_cache ProxySettings.IgnoreHeaders Settings.OpenFileCache`,
	Other: `ServerSettings.TLS=ssl TLS.Certificates=ssl_certificate TLS.CertificateKeys=ssl_certificate_key ProxySettings.TLS=*ssl
		Settings.AccessLogs=access_log Settings.ErrorLogs=error_log Main.ErrorLogs=error_log FilterSettings.Coding= FilterSettings.Sub=sub_filter
		SubFilterSettings.Filters=sub_filter CompressorSettings.On= HTTP2.On=http2 SSISettings.On=ssi ServerSettings.HTTP2=http2
		ServerSettings.HTTP3=http3 Settings.Tracing=otel StreamSettings.SSL=proxy_ssl Keepalive.Connections=keepalive`,
}

// separateFields are compared by other code than compareStructs, or where a setting refers to them.
const separateFields = `Config.HTTP Config.Stream HTTP.Servers HTTP.Upstreams HTTP.Maps HTTP.Geos HTTP.SplitClients HTTP.StickyUpstreams
	HTTP.Matches HTTP.LogFormats HTTP.CachePaths HTTP.JWTVariables HTTP.LimitZones GeoIPSettings.Databases KeyvalSettings.Keyvals KeyvalSettings.KeyvalZones
	Server.Settings Server.ProtocolSettings Server.ServerSettings Server.Listens Server.Names Server.Locations Server.Rewrite Server.TryFiles
	Server.Stream Server.Tunnel StreamServer.Proxy Location.Kind Location.Pattern Location.Settings Location.ProtocolSettings
	Location.Locations Location.Rewrite Location.LimitExcept Location.Proxy Settings.AccessRules ProxySettings.SetHeaders Upstream.Servers
	Upstream.CheckServers`

// ignoredFields have no effect of their own: they are diagnostics, names, defaults for inner blocks, or already applied to other fields.
const ignoredFields = `Config.File Config.Prefix Config.ConfPrefix Config.Texts Config.StreamTexts Config.Errors Config.Notes Config.Warnings
	Config.Files Config.Own Config.IsGenerated Config.OnDemand Config.DataIsDefault Server.Origins Location.Origins
	HTTP.Settings HTTP.ProtocolSettings HTTP.ServerSettings HTTP.Stream Settings.SetsClientMaxBodySize FilterSettings.AddHeaderInherit
	FilterSettings.AddTrailerInherit TLS.Pos ProxyTLS.Pos Charsets.Names SymlinkPolicy.Servable ProxySettings.BusyBuffersSize
	ProxySettings.TempFileWriteSize Upstream.Name Upstream.Zone LimitZone.Name CachePath.Zone KeyvalZone.Name Keyval.Name Map.Name Geo.Name
	SplitClients.Name StickyUpstream.Name JWTVariable.Name GeoIPVar.Name LogFormat.Name Match.Name HealthCheck.MatchName HealthCheck.DrainName
	SessionCache.Name StickyLearn.Zone`

var skippedFields = wordSet(separateFields + " " + ignoredFields)

func wordSet(words string) map[string]bool {
	set := map[string]bool{}
	for word := range strings.FieldsSeq(words) {
		set[word] = true
	}
	return set
}

type fieldName struct {
	directive    string
	hasDirective bool
	category     Category
}

var namesByField = sync.OnceValue(func() map[string]fieldName {
	names := map[string]fieldName{}
	for category, list := range fieldNames {
		for word := range strings.FieldsSeq(list) {
			key, directive, hasDirective := strings.Cut(word, "=")
			names[key] = fieldName{directive: directive, hasDirective: hasDirective, category: category}
		}
	}
	return names
})

// The names of the values of enumerations, and of the bits of sets.
var (
	enumNames = map[reflect.Type]string{
		reflect.TypeFor[config.APIAccess]():           "off on write=on",
		reflect.TypeFor[config.BodyInFileMode]():      "off on clean",
		reflect.TypeFor[config.HTTPVersion]():         "1.0 1.1 2",
		reflect.TypeFor[config.IfModifiedSinceMode](): "off exact before",
		reflect.TypeFor[config.LingeringCloseMode]():  "off on always",
		reflect.TypeFor[config.PrecompressedMode]():   "off on always",
		reflect.TypeFor[config.SymlinkRule]():         "off on if_not_owner",
		reflect.TypeFor[config.VerifyClient]():        "off on optional optional_no_ca",
	}
	bitNames = map[reflect.Type]string{
		reflect.TypeFor[config.CacheMethods]():           "GET HEAD POST",
		reflect.TypeFor[config.GzipProxied]():            "off expired no-cache no-store private no_last_modified no_etag auth any",
		reflect.TypeFor[config.NextUpstreamConditions](): "error timeout invalid_header denied " + statusConditions,
		reflect.TypeFor[config.UseStaleConditions]():     "error timeout invalid_header updating " + statusConditions,
	}
)

const statusConditions = "http_500 http_502 http_503 http_504 http_403 http_404 http_429 non_idempotent"

// wholeStructs are the structs that stand for one directive. Any other struct is a group of settings.
var wholeStructs = wordSet("Text Regex Root Expires Buffers TempPath ProxyBind BalancingMethod SessionCache")

// fieldsByType holds the fields of each struct that a Config can contain.
var fieldsByType = sync.OnceValue(func() map[reflect.Type][]*field {
	all := map[reflect.Type][]*field{}
	var add func(reflect.Type)
	add = func(t reflect.Type) {
		if t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
			add(t.Elem())
		}
		if _, known := all[t]; known || t.Kind() != reflect.Struct {
			return
		}
		all[t] = listFields(t)
		for member := range t.Fields() {
			if member.IsExported() {
				add(member.Type)
			}
		}
	}
	add(reflect.TypeFor[config.Config]())
	return all
})

// fieldsOf returns the fields of a struct that are compared.
func fieldsOf(t reflect.Type) []*field {
	if list, known := fieldsByType()[t]; known {
		return list
	}
	return listFields(t)
}

func listFields(t reflect.Type) []*field {
	outer := &field{category: Other}
	if t == reflect.TypeFor[config.ProxySettings]() {
		outer.name = "*"
	}
	return appendFields(nil, t, outer)
}

func appendFields(list []*field, t reflect.Type, outer *field) []*field {
	for member := range t.Fields() {
		key := t.Name() + "." + member.Name
		if !member.IsExported() || skippedFields[key] || member.Type == reflect.TypeFor[config.Pos]() {
			continue
		}
		known := namesByField()[key]
		f := &field{
			key:      key,
			group:    cmp.Or(outer.group, key),
			index:    slices.Concat(outer.index, member.Index),
			name:     nameOf(member, known, outer.name),
			category: cmp.Or(known.category, outer.category),
			isText:   member.Type == reflect.TypeFor[config.Text](),
		}
		isStringer := member.Type.Implements(reflect.TypeFor[fmt.Stringer]())
		if member.Type.Kind() == reflect.Struct && !isStringer && !wholeStructs[member.Type.Name()] {
			list = appendFields(list, member.Type, f)
		} else {
			list = append(list, f)
		}
	}
	return list
}

var wordBoundary = regexp.MustCompile(`([a-z0-9])([A-Z])|([A-Z])([A-Z][a-z]{2})`)

func nameOf(member reflect.StructField, known fieldName, outerName string) string {
	switch {
	case known.directive != "":
		return known.directive
	case known.hasDirective || member.Anonymous:
		return outerName
	case outerName != "" && outerName != "*":
		outerName += "_"
	}
	return outerName + ascii.ToLower(wordBoundary.ReplaceAllString(member.Name, "${1}${3}_${2}${4}"))
}
