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

	Check          OCSPCheckMode
	CheckResponder string // ssl_ocsp_responder; if empty, taken from the certificate
	Cache          int64  // bytes of ssl_ocsp_cache; 0: none
	StapleFilePos  Pos
}

// OCSPCheckMode is the value of ssl_ocsp.
type OCSPCheckMode uint8

// Values of ssl_ocsp.
const (
	OCSPCheckNone  OCSPCheckMode = iota
	OCSPCheckChain               // ssl_ocsp on: check the client certificate and its chain, except the trusted CA
	OCSPCheckLeaf
)

// ocspDirectives returns the ssl_stapling* and ssl_ocsp* directives.
func ocspDirectives() []directiveSpec {
	o := func(s *blockScope) *OCSP { return &s.serverSettings.TLS.OCSP }
	return []directiveSpec{
		{name: "ssl_stapling", allowedContexts: inHTTPServer, allowedArgs: argsFlag, apply: flagSetter(func(s *blockScope) *bool { return &o(s).Staple }),
			nginxDifference: "the OCSP responder's host name is resolved by the system resolver, not by the resolver directive"},
		{
			name:            "ssl_stapling_file",
			allowedContexts: inHTTPServer,
			allowedArgs:     args1,
			apply:           confFileSetter(func(s *blockScope) (*string, *Pos) { return &o(s).StapleFile, &o(s).StapleFilePos }),
		},
		{
			name:            "ssl_stapling_responder",
			allowedContexts: inHTTPServer,
			allowedArgs:     args1,
			apply:           ocspResponderSetter(func(s *blockScope) *string { return &o(s).StapleResponder }),
		},
		{name: "ssl_stapling_verify", allowedContexts: inHTTPServer, allowedArgs: argsFlag, supportLevel: Ignored,
			supportNote: "OCSP responses are always verified against the certificate's issuer"},
		{name: "ssl_ocsp", allowedContexts: inHTTPServer, allowedArgs: args1, apply: enumSetter(func(s *blockScope) *OCSPCheckMode { return &o(s).Check },
			keywordValue[OCSPCheckMode]{"off", OCSPCheckNone}, keywordValue[OCSPCheckMode]{"on", OCSPCheckChain},
			keywordValue[OCSPCheckMode]{"leaf", OCSPCheckLeaf}),
			nginxDifference: "the OCSP responder's host name is resolved by the system resolver, not by the resolver directive"},
		{
			name:            "ssl_ocsp_responder",
			allowedContexts: inHTTPServer,
			allowedArgs:     args1,
			apply:           ocspResponderSetter(func(s *blockScope) *string { return &o(s).CheckResponder }),
		},
		{name: "ssl_ocsp_cache", allowedContexts: inHTTPServer, allowedArgs: args1, apply: setOCSPCache},
	}
}

func ocspResponderSetter(at func(*blockScope) *string) directiveSetter {
	return func(s *blockScope, d *Directive) error {
		if len(d.Args[0]) < 8 || !ascii.EqualFold(d.Args[0][:7], "http://") {
			return d.Pos.Errorf(`invalid URL prefix in OCSP responder "%s"`, d.Args[0])
		}
		*at(s) = d.Args[0]
		return nil
	}
}

// setOCSPCache parses "off" or "shared:name:size".
func setOCSPCache(s *blockScope, d *Directive) error {
	cache := &s.serverSettings.TLS.OCSP.Cache
	*cache = 0
	if d.Args[0] == "off" {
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
