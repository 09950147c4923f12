package config

import "time"

// ProxyPass is a proxy_pass directive, a grpc_pass or a tunnel_pass.
type ProxyPass struct {
	Pos    Pos
	GRPC   bool // grpc_pass; Settings.GRPCSettings applies
	Tunnel bool `fingerprint:"omitzero"` // tunnel_pass; Settings.TunnelSettings applies
	URL    Text // as written
	Vars   bool // URL contains variables and is evaluated per request; the fields below are empty

	TLS        bool   // https://, grpcs://
	Host       string // upstream name, host name, IPv4 address or [IPv6] address, without port
	Port       uint16 // defaults to 80 or 443 by scheme; no default for grpc_pass
	PortSet    bool   // the port was specified
	Unix       string // path of unix:; Host is then empty
	HostHeader string // $proxy_host: Host, plus the port unless it is the scheme's default; localhost for Unix
	URI        string // replaces Prefix if HasURI
	HasURI     bool
	Prefix     string // the location's pattern, which URI replaces; empty in regex and named locations
}

// Scheme returns "http://", "https://", "grpc://" or "grpcs://", or "" for a tunnel.
func (p *ProxyPass) Scheme() string {
	switch {
	case p.Tunnel:
		return ""
	case p.GRPC && p.TLS:
		return "grpcs://"
	case p.GRPC:
		return "grpc://"
	case p.TLS:
		return "https://"
	}
	return "http://"
}

// ProxySettings holds the inherited proxy_* settings, or the smaller set of grpc_* settings.
type ProxySettings struct {
	HTTPVersion     HTTPVersion
	Method          Text // the client's method if zero
	SetHeaders      []SetHeader
	SetBody         Text
	PassHeaders     bool // proxy_pass_request_headers
	PassBody        bool // proxy_pass_request_body
	PassTrailers    bool
	Redirects       []ProxyRedirect // empty: default
	RedirectOff     bool
	CookieDomains   []CookieRewrite
	CookiePaths     []CookieRewrite
	CookieFlags     []CookieFlag
	HideHeaders     []string // in addition to those always hidden
	PassFields      []string // proxy_pass_header
	IgnoreHeaders   []string
	InterceptErrors bool

	ConnectTimeout time.Duration
	SendTimeout    time.Duration
	ReadTimeout    time.Duration

	Buffering         bool
	RequestBuffering  bool
	BufferSize        int64
	Buffers           Buffers
	BusyBuffersSize   int64 // 0 if unset; see BusyBuffersLimit
	MaxTempFileSize   int64 // 0: no temporary files
	TempFileWriteSize int64 // 0 if unset; see TempFileWriteLimit
	TempPath          TempPath
	LimitRate         Text

	NextUpstream        NextUpstream
	NextUpstreamTries   int           // 0 allows one attempt per server
	NextUpstreamTimeout time.Duration // 0: none

	IgnoreClientAbort bool
	Bind              ProxyBind
	BindDynamic       bool   `fingerprint:"omitzero"` // evaluate Bind again for each attempt
	Allow             []Text `fingerprint:"omitzero"` // an attempt is made if all are non-empty and not "0"
	SocketKeepalive   bool
	TLS               ProxyTLS
	Cache             CacheSettings
}

// BusyBuffersLimit returns the effective proxy_busy_buffers_size in bytes.
func (p *ProxySettings) BusyBuffersLimit() int64 {
	if p.BusyBuffersSize != 0 {
		return p.BusyBuffersSize
	}
	return 2 * max(p.BufferSize, p.Buffers.Size)
}

// TempFileWriteLimit returns the effective proxy_temp_file_write_size in bytes.
func (p *ProxySettings) TempFileWriteLimit() int64 {
	if p.TempFileWriteSize != 0 {
		return p.TempFileWriteSize
	}
	return 2 * max(p.BufferSize, p.Buffers.Size)
}

// HTTPVersion is the HTTP version used for upstream requests.
type HTTPVersion uint8

// Values of proxy_http_version; for grpc_pass it is HTTP20.
const (
	HTTP10 HTTPVersion = iota
	HTTP11
	HTTP20
)

// SetHeader is one proxy_set_header. An empty value removes the header.
type SetHeader struct {
	Pos   Pos
	Name  string
	Value Text
}

// ProxyRedirect is one proxy_redirect other than off.
type ProxyRedirect struct {
	Pos     Pos
	Default bool
	From    Text   // if neither Default nor Regex
	Regex   *Regex // nil for plain text
	To      Text
}

// CookieRewrite is one proxy_cookie_domain or proxy_cookie_path.
type CookieRewrite struct {
	Pos   Pos
	From  Text
	Regex *Regex // nil for plain text
	To    Text
}

// CookieFlag is one proxy_cookie_flags.
type CookieFlag struct {
	Pos   Pos
	Name  Text
	Regex *Regex   // nil for plain text
	Flags []string // secure, httponly, samesite=..., nosecure, nohttponly, nosamesite, or variables
}

// NextUpstream is the set of conditions of proxy_next_upstream.
type NextUpstream uint16

// Conditions of proxy_next_upstream. An empty set is "off".
const (
	NextError NextUpstream = 1 << iota
	NextTimeout
	NextInvalidHeader
	NextDenied
	NextHTTP500
	NextHTTP502
	NextHTTP503
	NextHTTP504
	NextHTTP403
	NextHTTP404
	NextHTTP429
	NextNonIdempotent
)

// ProxyBind is proxy_bind. The zero ProxyBind is "off".
type ProxyBind struct {
	Address     Text // address with optional port, or variables
	Transparent bool
}

// ProxyTLS holds the proxy_ssl_* or grpc_ssl_* settings.
type ProxyTLS struct {
	Certificate        Text
	CertificateKey     Text
	PasswordFile       string
	Ciphers            string
	Protocols          []string
	Name               Text // the host of proxy_pass if zero
	ServerName         bool // send SNI
	SessionReuse       bool
	TrustedCertificate string
	CRL                string
	Verify             bool
	VerifyDepth        int
	Curves             string       `fingerprint:"omitzero"` // set only through Commands
	Commands           []SSLCommand `fingerprint:"omitzero"` // already applied to the other fields
	Pos                ProxyTLSPos
}

// ProxyTLSPos holds the positions of the directives that a later stage may reject.
type ProxyTLSPos struct {
	PasswordFile, Protocols, Ciphers, TrustedCertificate, CRL, Verify Pos
}

// TLS holds the ssl_* settings of a server.
type TLS struct {
	Certificates        []Text // files, "data:", or names with variables, relative to Config.ConfPrefix
	CertificateKeys     []Text // one for each certificate
	PasswordFile        string
	Protocols           []string // SSLv2 SSLv3 TLSv1 TLSv1.1 TLSv1.2 TLSv1.3
	Ciphers             string
	PreferServerCiphers bool
	ECDHCurve           string
	SessionCache        SessionCache
	SessionTimeout      time.Duration
	SessionTickets      bool
	SessionTicketKeys   []string
	ClientCertificate   string
	TrustedCertificate  string
	CRL                 string
	VerifyClient        VerifyClient
	VerifyDepth         int
	RejectHandshake     bool
	OCSP                OCSP         `fingerprint:"omitzero"`
	Commands            []SSLCommand `fingerprint:"omitzero"` // already applied to the other fields
	Pos                 TLSPos
}

// TLSPos holds the positions of the ssl_* directives that a later stage may reject.
type TLSPos struct {
	PasswordFile, Protocols, Ciphers, ECDHCurve, SessionTicketKeys,
	ClientCertificate, TrustedCertificate, CRL, VerifyClient Pos

	On Pos // position of "ssl on"
}

// SessionCache is ssl_session_cache.
type SessionCache struct {
	Off     bool // forbid session reuse
	Builtin int  // sessions; 0: none
	Name    string
	Size    int64 // bytes of the shared cache; 0: none
}

// VerifyClient is ssl_verify_client.
type VerifyClient uint8

// Values of ssl_verify_client.
const (
	VerifyOff VerifyClient = iota
	VerifyOn
	VerifyOptional
	VerifyOptionalNoCA
)
