package ingress

import (
	"slices"
	"strings"

	"github.com/weir-lb/weir/discovery/kube"
)

// clientCertPolicy is what the auth-tls annotations add to a host.
type clientCertPolicy struct {
	server  directives
	check   directives // for each location
	headers headers
}

func (in *ingress) addClientCertificates() {
	v := in.values["auth-tls-secret"]
	if !v.isSet() {
		return
	}
	secret := findNamed(in, kube.Secrets, v)
	if secret == nil {
		return
	}
	ca := in.addSecretFile(secret, "ca.crt")
	if ca == "" {
		in.reject(v, `the Secret has no "ca.crt"`)
		return
	}
	p := &in.clientCert
	p.server.add(v.pos, "ssl_client_certificate", ca)
	if crl := in.addSecretFile(secret, "ca.crl"); crl != "" {
		p.server.add(v.pos, "ssl_crl", crl)
	}
	mode := in.get("auth-tls-verify-client")
	p.server.add(mode.pos, "ssl_verify_client", mode.text)
	depth := in.get("auth-tls-verify-depth")
	p.server.add(depth.pos, "ssl_verify_depth", depth.text)
	switch page := in.values["auth-tls-error-page"]; {
	case !page.isSet():
	case page.text[0] == '/' || page.text[0] == '@': // a redirect to the same host would fail again
		p.server.add(page.pos, "error_page", "495", "496", "=", page.text)
	default:
		name := "@client-certificate-error"
		p.server.add(page.pos, "error_page", "495", "496", "=", name)
		p.server.addBlock(page.pos, one(page.pos, "return", "302", page.text), "location", name)
	}
	if subject := in.values["auth-tls-match-cn"]; subject.isSet() {
		p.check.addIf(subject.pos, one(subject.pos, "return", "403", "client certificate unauthorized"), "$ssl_client_s_dn", "!~", subject.text)
	}
	p.headers.set(v.pos, "ssl-client-verify", "$ssl_client_verify")
	p.headers.set(v.pos, "ssl-client-subject-dn", "$ssl_client_s_dn")
	p.headers.set(v.pos, "ssl-client-issuer-dn", "$ssl_client_i_dn")
	p.headers.set(v.pos, "ssl-client-cert", "")
	if pass := in.values["auth-tls-pass-certificate-to-upstream"]; pass.isTrue() {
		p.headers.set(pass.pos, "ssl-client-cert", "$ssl_client_escaped_cert")
	}
}

// protectLocations returns a snippet whose locations begin with the check of the subject. Clients cannot request the named ones.
func (p *clientCertPolicy) protectLocations(snippet directives) directives {
	if len(p.check) == 0 {
		return snippet
	}
	list := slices.Clone(snippet)
	for i, d := range list {
		if d.Name == "location" && !strings.HasPrefix(literalKey(d).pattern, "@") {
			protected := *d
			protected.Block = slices.Concat(p.check, p.protectLocations(d.Block))
			list[i] = &protected
		}
	}
	return list
}
