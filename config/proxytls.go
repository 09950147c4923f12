package config

// ProxyTLS holds the proxy_ssl_* settings or their equivalents.
type ProxyTLS struct {
	Certificate        Text
	CertificateKey     Text
	PasswordFile       string
	Ciphers            string
	Protocols          []string
	Name               Text // proxy_ssl_name; if unset, the host of proxy_pass is used
	ServerName         bool // send SNI
	SessionReuse       bool
	TrustedCertificate string
	CRL                string
	Verify             bool
	VerifyDepth        int
	Curves             string       // elliptic curves to offer; only an ssl_conf_command can set them
	Commands           []SSLCommand // ssl_conf_command entries; already applied to the other fields
	Pos                ProxyTLSDirectivePositions
}

// ProxyTLSDirectivePositions holds the positions of the proxy_ssl_* directives, for errors that are found after parsing.
type ProxyTLSDirectivePositions struct {
	PasswordFile, Protocols, Ciphers, TrustedCertificate, CRL, Verify Pos
}

func defaultProxyTLS() ProxyTLS {
	return ProxyTLS{Ciphers: "DEFAULT", Protocols: []string{"TLSv1.2", "TLSv1.3"}, SessionReuse: true, VerifyDepth: 1}
}

// tlsDirectives returns the …ssl_* directives for upstream connections.
func (k UpstreamKind) tlsDirectives() []directiveSpec {
	prefix := k.DirectiveName("")
	t := func(s *blockScope) *ProxyTLS { return &k.settingsIn(s).TLS }
	return []directiveSpec{
		httpDirectiveSpec(prefix+"ssl_certificate", args1, func(s *blockScope, d *Directive) error {
			t(s).Certificate = s.confPathText(d)
			return nil
		}),
		httpDirectiveSpec(prefix+"ssl_certificate_key", args1, func(s *blockScope, d *Directive) error {
			t(s).CertificateKey = s.confPathText(d)
			return nil
		}).withSecret(keyFileFrom(0)),
		httpDirectiveSpec(prefix+"ssl_password_file", args1, confFileSetter(func(s *blockScope) (*string, *Pos) {
			return &t(s).PasswordFile, &t(s).Pos.PasswordFile
		})).
			withSecret(keyFileFrom(0)),
		httpDirectiveSpec(prefix+"ssl_ciphers", args1, func(s *blockScope, d *Directive) error {
			t(s).Ciphers = d.Args[0]
			t(s).Pos.Ciphers = d.Pos
			return nil
		}),
		{name: prefix + "ssl_protocols", allowedContexts: inHTTPServerLocation, allowedArgs: args1OrMore, repeatable: true,
			apply: tlsProtocolsSetter(func(s *blockScope) (*[]string, *Pos) { return &t(s).Protocols, &t(s).Pos.Protocols })},
		httpDirectiveSpec(prefix+"ssl_name", args1, textSetter(func(s *blockScope) *Text { return &t(s).Name })),
		httpDirectiveSpec(prefix+"ssl_server_name", argsFlag, flagSetter(func(s *blockScope) *bool { return &t(s).ServerName })),
		httpDirectiveSpec(prefix+"ssl_session_reuse", argsFlag, flagSetter(func(s *blockScope) *bool { return &t(s).SessionReuse })),
		httpDirectiveSpec(prefix+"ssl_trusted_certificate", args1, confFileSetter(func(s *blockScope) (*string, *Pos) {
			return &t(s).TrustedCertificate, &t(s).Pos.TrustedCertificate
		})),
		httpDirectiveSpec(prefix+"ssl_crl", args1, confFileSetter(func(s *blockScope) (*string, *Pos) { return &t(s).CRL, &t(s).Pos.CRL })),
		httpDirectiveSpec(prefix+"ssl_verify", argsFlag, func(s *blockScope, d *Directive) error {
			t(s).Pos.Verify = d.Pos
			return flagSetter(func(s *blockScope) *bool { return &t(s).Verify })(s, d)
		}),
		httpDirectiveSpec(prefix+"ssl_verify_depth", args1, numberSetter(func(s *blockScope) *int { return &t(s).VerifyDepth })),
		httpDirectiveSpec(prefix+"ssl_certificate_cache", args1|args2|args3, nil).ignoredBecause(reasonCertCacheIgnored),
	}
}

func checkProxyTLS(t *ProxyTLS, p *ProxyPass) error {
	family := p.Kind.DirectiveName("ssl")
	if c := t.Certificate; c.Value != "" && t.CertificateKey.Value == "" {
		return c.Pos.Errorf(`no "%s_certificate_key" is defined for certificate "%s"`, family, c.Value)
	}
	if t.Verify && t.TrustedCertificate == "" {
		return t.Pos.Verify.Errorf("no %s_trusted_certificate for %[1]s_verify", family)
	}
	return nil
}
