package config

import (
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
)

// Server is one server block of http.
type Server struct {
	Pos       Pos
	*Settings // may be shared with other blocks
	ProtocolSettings
	*ServerSettings // may be shared with other servers

	Listens   []Listen     // the server's listen directives; never empty
	Names     []ServerName // at least one; the first is $server_name
	Locations []*Location  // in source order
	Rewrite   []RewriteInstruction
	TryFiles  *TryFiles // applies to requests that match no location
	QUIC      Pos       // position of the last "listen … quic"

	StatusZone string        // status_zone that counts the server's requests; optional
	Stream     *StreamServer // nil in the http block

	Tunnel    *ProxyPass // tunnel_pass for requests that match no location
	HasTunnel bool       // the server or one of its locations has a tunnel_pass (CONNECT forward proxy)

	Origins []Origin // of a generated server

	ACMECertificateID string // ID of an element of Config.ACMECertificates, or empty

	firstQUICListenErr error // the first error in a "listen … quic" directive, until checkQUIC reports it
}

// ServerSettings holds the settings that servers inherit from http but locations do not. They are needed before the
// location is known.
type ServerSettings struct {
	TLS                    TLS
	HTTP2                  HTTP2
	ClientHeaderTimeout    time.Duration
	ClientHeaderBufferSize int64
	LargeHeaderBuffers     Buffers // large_client_header_buffers
	MaxHeaders             int     // maximum number of request headers
	IgnoreInvalidHeaders   bool
	UnderscoresInHeaders   bool
	MergeSlashes           bool
	HTTP3                  HTTP3
}

func defaultServerSettings() ServerSettings {
	return ServerSettings{
		HTTP2:                  defaultHTTP2(),
		HTTP3:                  defaultHTTP3(),
		ClientHeaderTimeout:    time.Minute,
		ClientHeaderBufferSize: 1 << 10,
		LargeHeaderBuffers:     Buffers{Number: 4, Size: 8 << 10},
		MaxHeaders:             1000,
		IgnoreInvalidHeaders:   true,
		MergeSlashes:           true,
		TLS:                    defaultTLS(),
	}
}

// ServerNameKind is the form of a server name.
type ServerNameKind uint8

// Forms of a server name.
const (
	NameExact            ServerNameKind = iota // example.com, or empty for "no Host"
	NameLeadingWildcard                        // *.example.com
	NameTrailingWildcard                       // www.example.*
	NameDotWildcard                            // .example.com: the name itself and all subdomains
	NameRegex                                  // ~^www\d+\.example\.com$
)

// ServerName is one argument of server_name.
type ServerName struct {
	Pos  Pos
	Kind ServerNameKind
	Name string // lower case, including the asterisk or dot; for a regex, the text after the tilde
}

// serverDirectives returns the server block and the directives that locations do not inherit.
func serverDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "server", allowedContexts: InHTTP, allowedArgs: args0 | argsBlock, repeatable: true, apply: setServer},
		{name: "listen", allowedContexts: InServer, allowedArgs: args1OrMore, repeatable: true, apply: setListen},
		{name: "server_name", allowedContexts: InServer, allowedArgs: args1OrMore, repeatable: true, apply: setServerName},

		{
			name:            "client_header_timeout",
			allowedContexts: inHTTPServer,
			allowedArgs:     args1,
			apply:           msecSetter(func(s *blockScope) *time.Duration { return &s.serverSettings.ClientHeaderTimeout }),
		},
		{
			name:            "client_header_buffer_size",
			allowedContexts: inHTTPServer,
			allowedArgs:     args1,
			apply:           sizeSetter(func(s *blockScope) *int64 { return &s.serverSettings.ClientHeaderBufferSize }),
			supportLevel:    Ignored,
			supportNote:     "the header buffer grows automatically, up to the limit set by large_client_header_buffers",
		},
		{
			name:            "large_client_header_buffers",
			allowedContexts: inHTTPServer,
			allowedArgs:     args2,
			apply:           buffersSetter(func(s *blockScope) *Buffers { return &s.serverSettings.LargeHeaderBuffers }),
		},
		{
			name:            "max_headers",
			allowedContexts: inHTTPServer,
			allowedArgs:     args1,
			apply:           numberSetter(func(s *blockScope) *int { return &s.serverSettings.MaxHeaders }),
		},
		{
			name:            "ignore_invalid_headers",
			allowedContexts: inHTTPServer,
			allowedArgs:     argsFlag,
			apply:           flagSetter(func(s *blockScope) *bool { return &s.serverSettings.IgnoreInvalidHeaders }),
		},
		{
			name:            "underscores_in_headers",
			allowedContexts: inHTTPServer,
			allowedArgs:     argsFlag,
			apply:           flagSetter(func(s *blockScope) *bool { return &s.serverSettings.UnderscoresInHeaders }),
		},
		{
			name:            "merge_slashes",
			allowedContexts: inHTTPServer,
			allowedArgs:     argsFlag,
			apply:           flagSetter(func(s *blockScope) *bool { return &s.serverSettings.MergeSlashes }),
		},
	}
}

// setServer builds a server once the http block's own settings are complete.
func setServer(s *blockScope, d *Directive) error {
	s.afterDirectivesFuncs = append(s.afterDirectivesFuncs, func() error {
		srv := &Server{Pos: d.Pos, ServerSettings: new(s.httpBlock.ServerSettings), Origins: s.originsOf(d)}
		c := s.childScope(d, InServer)
		defer c.release()
		c.server = srv
		c.serverSettings = srv.ServerSettings
		c.applyInheritingBlock(d.Block, &srv.Settings, &srv.ProtocolSettings)
		srv.moveQUICListensLast()
		if len(srv.Listens) == 0 && srv.QUIC.IsZero() {
			srv.Listens = []Listen{defaultListen(s.opts.DefaultPort)}
		}
		if len(srv.Names) == 0 {
			srv.Names = []ServerName{{}}
		}
		s.httpBlock.Servers = append(s.httpBlock.Servers, srv)
		return nil
	})
	return nil
}

// setServerName parses server names in any of the five ServerNameKind forms.
func setServerName(s *blockScope, d *Directive) error {
	for _, a := range d.Args {
		if a != "" && ((a[0] == '*' && (len(a) < 3 || a[1] != '.')) || a == ".") {
			return d.Pos.Errorf(`server name "%s" is invalid`, a)
		}
		if a == "~" {
			return d.Pos.Errorf(`empty regex in server name "%s"`, a)
		}
		if strings.Contains(a, "/") && !strings.HasPrefix(a, "~") {
			s.warn(d.Pos, `server name "`+a+`" has suspicious symbols`, "")
		}
		n := parseServerName(a, s.opts.Hostname)
		n.Pos = d.Pos
		s.server.Names = append(s.server.Names, n)
	}
	return nil
}

func parseServerName(a, hostname string) ServerName {
	switch name := ascii.ToLower(a); {
	case strings.HasPrefix(a, "~"):
		return ServerName{Kind: NameRegex, Name: a[1:]}
	case name == "$hostname":
		return ServerName{Name: hostname}
	case strings.HasPrefix(name, "."):
		return ServerName{Kind: NameDotWildcard, Name: name}
	case strings.HasPrefix(name, "*."):
		return ServerName{Kind: NameLeadingWildcard, Name: name}
	case strings.HasSuffix(name, ".*"):
		return ServerName{Kind: NameTrailingWildcard, Name: name}
	default:
		return ServerName{Name: name}
	}
}

// valid reports whether the name has an asterisk only where its kind allows one.
func (n *ServerName) valid() bool {
	if n.Kind == NameRegex {
		return n.Name != ""
	}
	name := n.Name
	switch n.Kind {
	case NameLeadingWildcard:
		name = name[len("*."):]
	case NameTrailingWildcard:
		name = name[:len(name)-len(".*")]
	case NameDotWildcard:
		name = name[len("."):]
	}
	return !strings.ContainsAny(name, "*\x00") && !strings.Contains(name, "..") && (name != "" || n.Kind == NameExact)
}

// checkServerNames rejects malformed server names, unless the address has only one server, where they are harmless. It warns
// about names shared by two servers; the first server wins.
func (b *builder) checkServerNames(a *listenAddress) {
	seen := make(map[string]bool, len(a.servers))
	for _, srv := range a.servers {
		for _, n := range srv.Names {
			if len(a.servers) > 1 && !n.valid() {
				b.addError(n.Pos.Errorf(`invalid server name or wildcard "%s" on %s`, n.Name, a.firstListen.Key()))
			}
			if n.Kind == NameRegex {
				continue
			}
			key := string(rune('0'+n.Kind)) + n.Name
			if seen[key] {
				b.warn(n.position(srv), `conflicting server name "`+n.Name+`" on `+a.firstListen.Key()+", ignored", "")
			}
			seen[key] = true
		}
	}
}

// position returns the position of the name, or of the server for the default name.
func (n *ServerName) position(srv *Server) Pos {
	if n.Pos.IsZero() {
		return srv.Pos
	}
	return n.Pos
}

// DefaultLocation returns a location with the server's settings, for requests that match no location.
func (s *Server) DefaultLocation() *Location {
	return &Location{Pos: s.Pos, Settings: s.Settings, ProtocolSettings: s.ProtocolSettings, TryFiles: s.TryFiles, Proxy: s.Tunnel}
}
