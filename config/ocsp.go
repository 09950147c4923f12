package config

import (
	"strings"

	"github.com/weir-lb/weir/config/ascii"
)

// OCSP says whether certificates are revoked (RFC 6960): of the server's own
// clients are told in the handshake, clients' are asked about.
type OCSP struct {
	Staple          bool   // ssl_stapling
	StapleFile      string // ssl_stapling_file
	StapleResponder string // ssl_stapling_responder; empty: the certificate's

	Check          CheckOCSP
	CheckResponder string // ssl_ocsp_responder; empty: the certificate's
	Cache          int64  // bytes of ssl_ocsp_cache; 0: none
	StapleFilePos  Pos
}

// CheckOCSP is the value of ssl_ocsp.
type CheckOCSP uint8

// Values of ssl_ocsp.
const (
	CheckNone  CheckOCSP = iota
	CheckChain           // on: the client's certificate and its authorities but the trusted one
	CheckLeaf
)

// ocspRows are the ssl_stapling* and ssl_ocsp* directives.
func ocspRows() []row {
	o := func(s *scope) *OCSP { return &s.shared.TLS.OCSP }
	none := false
	return []row{
		{name: "ssl_stapling", in: inHTTPServer, args: argsFlag, set: flag(func(s *scope) *bool { return &o(s).Staple }),
			differs: "the system looks the responder's name up, not resolver"},
		{name: "ssl_stapling_file", in: inHTTPServer, args: args1, set: confFile(func(s *scope) (*string, *Pos) { return &o(s).StapleFile, &o(s).StapleFilePos })},
		{name: "ssl_stapling_responder", in: inHTTPServer, args: args1, set: setResponder(func(s *scope) *string { return &o(s).StapleResponder })},
		{name: "ssl_stapling_verify", in: inHTTPServer, args: argsFlag, set: flag(func(*scope) *bool { return &none }), state: Meaningless,
			why: "responses are checked in any case, by the issuer of the certificate"},
		{name: "ssl_ocsp", in: inHTTPServer, args: args1, set: enum(func(s *scope) *CheckOCSP { return &o(s).Check },
			word[CheckOCSP]{"off", CheckNone}, word[CheckOCSP]{"on", CheckChain}, word[CheckOCSP]{"leaf", CheckLeaf}),
			differs: "the system looks the responder's name up, not resolver"},
		{name: "ssl_ocsp_responder", in: inHTTPServer, args: args1, set: setResponder(func(s *scope) *string { return &o(s).CheckResponder })},
		{name: "ssl_ocsp_cache", in: inHTTPServer, args: args1, set: setOCSPCache},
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

// setOCSPCache reads "off" and "shared:name:size".
func setOCSPCache(s *scope, d *Directive) error {
	cache := &s.shared.TLS.OCSP.Cache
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
