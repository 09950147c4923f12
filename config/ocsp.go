package config

import (
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// OCSP holds the certificate revocation settings (RFC 6960): stapling for the server's certificate and validation of
// client certificates.
type OCSP struct {
	Staple          bool   // ssl_stapling
	StapleFile      string // ssl_stapling_file
	StapleResponder string // ssl_stapling_responder; if empty, taken from the certificate

	Check          CheckOCSP
	CheckResponder string // ssl_ocsp_responder; if empty, taken from the certificate
	Cache          int64  // bytes of ssl_ocsp_cache; 0: none
	StapleFilePos  Pos
}

// CheckOCSP is the value of ssl_ocsp.
type CheckOCSP uint8

// Values of ssl_ocsp.
const (
	CheckNone  CheckOCSP = iota
	CheckChain           // on: the client certificate and its CAs, except the trusted one
	CheckLeaf
)

// ocspDirectives returns the ssl_stapling* and ssl_ocsp* directives.
func ocspDirectives() []directiveSpec {
	o := func(s *scope) *OCSP { return &s.serverSettings.TLS.OCSP }
	discard := false
	return []directiveSpec{
		{name: "ssl_stapling", contexts: inHTTPServer, args: argsFlag, set: flag(func(s *scope) *bool { return &o(s).Staple }),
			nginxDiff: "the system looks the responder's name up, not resolver"},
		{name: "ssl_stapling_file", contexts: inHTTPServer, args: args1, set: confFile(func(s *scope) (*string, *Pos) { return &o(s).StapleFile, &o(s).StapleFilePos })},
		{name: "ssl_stapling_responder", contexts: inHTTPServer, args: args1, set: setResponder(func(s *scope) *string { return &o(s).StapleResponder })},
		{name: "ssl_stapling_verify", contexts: inHTTPServer, args: argsFlag, set: flag(func(*scope) *bool { return &discard }), state: Ignored,
			reason: "responses are checked in any case, by the issuer of the certificate"},
		{name: "ssl_ocsp", contexts: inHTTPServer, args: args1, set: enum(func(s *scope) *CheckOCSP { return &o(s).Check },
			keyword[CheckOCSP]{"off", CheckNone}, keyword[CheckOCSP]{"on", CheckChain}, keyword[CheckOCSP]{"leaf", CheckLeaf}),
			nginxDiff: "the system looks the responder's name up, not resolver"},
		{name: "ssl_ocsp_responder", contexts: inHTTPServer, args: args1, set: setResponder(func(s *scope) *string { return &o(s).CheckResponder })},
		{name: "ssl_ocsp_cache", contexts: inHTTPServer, args: args1, set: setOCSPCache},
	}
}

func setResponder(at func(*scope) *string) setter {
	return func(s *scope, d *Directive) error {
		if len(d.Args[0]) < 8 || !ascii.EqualFold(d.Args[0][:7], "http://") {
			return d.Pos.Errorf(`invalid URL prefix in OCSP responder "%s"`, d.Args[0])
		}
		*at(s) = d.Args[0]
		return nil
	}
}

// setOCSPCache parses "off" or "shared:name:size".
func setOCSPCache(s *scope, d *Directive) error {
	cache := &s.serverSettings.TLS.OCSP.Cache
	if *cache = 0; d.Args[0] == "off" {
		return nil
	}
	zone, shared := strings.CutPrefix(d.Args[0], "shared:")
	name, bytes, _ := strings.Cut(zone, ":")
	n, ok := parseSize(bytes)
	switch {
	case !shared || name == "" || !ok:
		return d.Pos.Errorf(`invalid OCSP cache "%s"`, d.Args[0])
	case n < 8*pageSize:
		return d.Pos.Errorf(`OCSP cache "%s" is too small`, d.Args[0])
	}
	*cache = n
	return nil
}
