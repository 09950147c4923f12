package config

import (
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// LetsEncryptURI is the directory of the CA that "ssl_certificate auto" uses if there is no acme_issuer.
const LetsEncryptURI = "https://acme-v02.api.letsencrypt.org/directory"

// ACME challenge types.
const (
	ChallengeHTTP01       = "http-01"
	ChallengeTLSALPN01    = "tls-alpn-01"
	ChallengeDNS01        = "dns-01"
	ChallengeDNSPersist01 = "dns-persist-01" // draft-ietf-acme-dns-persist
)

const hintDNS01 = `add "dns_hook", "dns_cloudflare", "dns_update" or "challenge dns-persist-01" to the issuer, or "dns" to the cluster block`

// IsDNSChallenge reports whether a challenge type is validated with a DNS record.
func IsDNSChallenge(challenge string) bool {
	return challenge == ChallengeDNS01 || challenge == ChallengeDNSPersist01
}

// ACMEIssuer is an acme_issuer block: a CA and the account with it.
type ACMEIssuer struct {
	Pos  Pos
	Name string
	URI  string // URL of the CA's ACME directory

	AccountKeyType KeyType // type of the account key, if weir generates it
	AccountKeyFile string  // absolute path; if empty, weir generates the key
	Contacts       []string
	AcceptTerms    bool
	ExternalKeyID  string // key ID for external account binding (EAB)
	ExternalKey    string // an absolute file name, or "data:" and the key

	Challenges  []string     // ACME challenge types in order of preference; by default, those that the configuration can answer
	DNSProvider *DNSProvider // nil if DNS-01 records are served from the cluster's own zone

	PreferredChain  string
	Profile         string
	ProfileRequired bool
	CommonNameInCSR bool

	SkipVerify         bool
	TrustedCertificate string    // absolute path of a CA file; empty for the system's root CAs
	Resolver           *Resolver // nil for the system's resolver

	Fallback *ACMEIssuer // issuer to try when an order fails; it has no fallback of its own

	fallbackIssuerName    Text
	statePath             string
	dns01ForWildcardsOnly bool // use DNS-01 only for wildcards, because other names may not be delegated to the cluster's DNS server
}

// ChallengesFor returns the issuer's challenge types that can validate a name, in order of preference.
func (is *ACMEIssuer) ChallengesFor(name string) []string {
	_, notIP := netip.ParseAddr(name)
	return slices.DeleteFunc(slices.Clone(is.Challenges), func(challenge string) bool {
		if IsDNSChallenge(challenge) {
			return notIP == nil || (is.dns01ForWildcardsOnly && !strings.HasPrefix(name, "*."))
		}
		return strings.HasPrefix(name, "*.")
	})
}

// ACMEIssuers returns the issuers of all certificates, including fallbacks, each once.
func (c *Config) ACMEIssuers() (list []*ACMEIssuer) {
	add := func(first *ACMEIssuer) {
		for is := first; is != nil; is = is.Fallback {
			if !slices.Contains(list, is) {
				list = append(list, is)
			}
		}
	}
	for _, cert := range c.ACMECertificates {
		add(cert.Issuer)
	}
	for _, o := range c.OnDemand {
		add(o.Issuer)
	}
	return list
}

// OrdersCertificates reports whether weir obtains any certificate itself.
func (c *Config) OrdersCertificates() bool { return len(c.ACMECertificates) > 0 || len(c.OnDemand) > 0 }

// UsesChallenge reports whether any certificate may be validated with the challenge type.
func (c *Config) UsesChallenge(challenge string) bool {
	return slices.ContainsFunc(c.ACMEIssuers(), func(is *ACMEIssuer) bool { return slices.Contains(is.Challenges, challenge) })
}

// directiveSpecs returns the directives of an acme_issuer block by name.
func (is *ACMEIssuer) directiveSpecs() map[string]directiveSpec {
	return map[string]directiveSpec{
		"uri":                     {allowedArgs: args1, apply: is.setURI},
		"account_key":             {allowedArgs: args1, apply: is.setAccountKey},
		"challenge":               {allowedArgs: args1OrMore, apply: is.setChallenges},
		"contact":                 {allowedArgs: args1, repeatable: true, apply: is.addContact},
		"dns_cloudflare":          {allowedArgs: args1OrMore, apply: is.setDNSCloudflare},
		"dns_hook":                {allowedArgs: args1OrMore, apply: is.setDNSHook},
		"dns_update":              {allowedArgs: args1OrMore, apply: is.setDNSUpdate},
		"external_account_key":    {allowedArgs: args2, apply: is.setExternalKey},
		"profile":                 {allowedArgs: args1 | args2, apply: is.setProfile},
		"preferred_chain":         {allowedArgs: args1, apply: stringSetter(func(*blockScope) *string { return &is.PreferredChain })},
		"common_name_in_csr":      {allowedArgs: argsFlag, apply: flagSetter(func(*blockScope) *bool { return &is.CommonNameInCSR })},
		"ssl_verify":              {allowedArgs: argsFlag, apply: invertedFlagSetter(func(*blockScope) *bool { return &is.SkipVerify })},
		"ssl_trusted_certificate": {allowedArgs: args1, apply: confFileSetter(func(*blockScope) (*string, *Pos) { return &is.TrustedCertificate, new(Pos) })},
		"state_path":              {allowedArgs: args1, apply: stringSetter(func(*blockScope) *string { return &is.statePath })},
		"accept_terms_of_service": {allowedArgs: args0, apply: func(*blockScope, *Directive) error { is.AcceptTerms = true; return nil }},
		"fallback": {allowedArgs: args1, apply: func(_ *blockScope, d *Directive) error {
			is.fallbackIssuerName = Text{Value: d.Args[0], Pos: d.Pos}
			return nil
		}},
	}
}

// setACMEIssuer parses an acme_issuer block.
func setACMEIssuer(s *blockScope, d *Directive) error {
	if s.findIssuer(d.Args[0]) != nil {
		return d.Pos.Errorf(`duplicate "acme_issuer" "%s"`, d.Args[0])
	}
	is := &ACMEIssuer{Pos: d.Pos, Name: d.Args[0], AccountKeyType: DefaultKeyType}
	s.httpBlock.ACME.Issuers = append(s.httpBlock.ACME.Issuers, is)
	s.acme.issuers = append(s.acme.issuers, is)
	s.acme.hasIssuerBlock = true
	if err := s.applyBlockWithOwnSpecs(d, is.directiveSpecs()); err != nil {
		return err
	}
	if is.URI == "" {
		return d.Pos.Errorf(`no "uri" is defined in "acme_issuer" "%s"`, is.Name)
	}
	return nil
}

func (is *ACMEIssuer) setURI(_ *blockScope, d *Directive) error {
	u, err := url.Parse(d.Args[0])
	if err != nil || !isHTTPURL(u) || hasVars(d.Args[0]) {
		return d.Pos.Errorf(`invalid URL "%s": expected the CA's directory, such as %s`, d.Args[0], LetsEncryptURI)
	}
	is.URI = d.Args[0]
	return nil
}

func isHTTPURL(u *url.URL) bool {
	return (u.Scheme == "https" || u.Scheme == "http") && u.Hostname() != ""
}

// setAccountKey parses the ACME account key setting: either the type of key to generate, or the path of a key file.
func (is *ACMEIssuer) setAccountKey(s *blockScope, d *Directive) error {
	arg := d.Args[0]
	if keyType, ok := parseKeyType(arg); ok {
		is.AccountKeyType = keyType
	} else if arg == "" || strings.HasPrefix(arg, "ecdsa:") || strings.HasPrefix(arg, "rsa:") {
		return invalidKeyType(d, arg)
	} else {
		is.AccountKeyFile = s.fileFromConfDir(d.Pos, arg, FileOptionalInput)
	}
	return nil
}

func (is *ACMEIssuer) setChallenges(_ *blockScope, d *Directive) error {
	for _, arg := range d.Args {
		challenge := strings.TrimSuffix(arg, "-01") + "-01"
		if challenge != ChallengeHTTP01 && challenge != ChallengeTLSALPN01 && !IsDNSChallenge(challenge) {
			return d.Pos.Errorf(`invalid challenge "%s", it must be "http-01", "tls-alpn-01", "dns-01" or "dns-persist-01"`, arg)
		}
		is.Challenges = append(is.Challenges, challenge)
	}
	return nil
}

func (is *ACMEIssuer) addContact(_ *blockScope, d *Directive) error {
	contact, err := parseContact(d, d.Args[0])
	is.Contacts = append(is.Contacts, contact)
	return err
}

// parseContact validates an ACME account contact and returns it as a URL, adding "mailto:" to an email address.
func parseContact(d *Directive, arg string) (string, error) {
	contact := arg
	if !strings.Contains(arg, ":") {
		contact = "mailto:" + arg
	}
	if u, err := url.Parse(contact); err != nil || (u.Scheme == "mailto" && !strings.Contains(strings.Trim(u.Opaque, "@"), "@")) {
		return "", d.Pos.Errorf(`invalid contact "%s": expected an email address or a URL`, arg)
	}
	return contact, nil
}

func (is *ACMEIssuer) setExternalKey(s *blockScope, d *Directive) error {
	if d.Args[0] == "" || d.Args[1] == "" {
		return directiveError(d, "invalid value")
	}
	is.ExternalKeyID = d.Args[0]
	is.ExternalKey = s.resolveSecretPath(d.Pos, d.Args[1], FileOptionalInput)
	return nil
}

// resolveSecretPath makes the path of a secret's file absolute. It returns an inline secret ("data:...") unchanged.
func (b *builder) resolveSecretPath(at Pos, arg string, use FileUse) string {
	if strings.HasPrefix(arg, "data:") {
		return arg
	}
	return b.fileFromConfDir(at, arg, use)
}

func (is *ACMEIssuer) setProfile(_ *blockScope, d *Directive) error {
	is.Profile = d.Args[0]
	is.ProfileRequired = len(d.Args) == 2
	if is.ProfileRequired && d.Args[1] != "require" {
		return invalidParam(d, d.Args[1])
	}
	return nil
}

func (b *builder) findIssuer(name string) *ACMEIssuer {
	if i := slices.IndexFunc(b.acme.issuers, func(is *ACMEIssuer) bool { return is.Name == name }); i >= 0 {
		return b.acme.issuers[i]
	}
	return nil
}

// resolveIssuers fills in the settings that each acme_issuer inherits from its http or stream block, and looks up its
// fallback issuer by name.
func (b *builder) resolveIssuers() {
	for _, h := range b.cfg.HTTPAndStreamBlocks() {
		for _, is := range h.ACME.Issuers {
			b.inheritIssuerSettings(is, h)
			if is.statePath != "" && b.cfg.Data != "" {
				b.addAdviceNote(is.Pos, "state_path", `"state_path" has no effect: certificates are stored in the "data" directory`)
			}
			if is.fallbackIssuerName.IsZero() {
				continue
			}
			switch fallback := b.findIssuer(is.fallbackIssuerName.Value); {
			case fallback == nil:
				b.addError(is.fallbackIssuerName.Pos.Errorf(`unknown "acme_issuer" "%s"`, is.fallbackIssuerName.Value))
			case !fallback.fallbackIssuerName.IsZero():
				b.addError(is.fallbackIssuerName.Pos.Errorf(`fallback issuer "%s" cannot have a fallback of its own`, fallback.Name))
			default:
				is.Fallback = fallback
			}
		}
	}
}

func (b *builder) inheritIssuerSettings(is *ACMEIssuer, h *HTTP) {
	if len(is.Contacts) == 0 {
		is.Contacts = b.acme.contacts
	}
	is.AcceptTerms = is.AcceptTerms || b.acme.acceptTerms
	is.Resolver = h.Resolver
}

// issuerFor returns the ACME issuer for a certificate. If r names none, that is the first acme_issuer, or else Let's
// Encrypt, which is contacted only if the configuration accepts its terms of service.
func (b *builder) issuerFor(r *acmeCertRequest) (*ACMEIssuer, error) {
	switch is := b.findIssuer(r.issuer); {
	case is != nil:
		return is, nil
	case r.issuer != "":
		return nil, r.pos.Errorf(`unknown "acme_issuer" "%s"`, r.issuer)
	case len(b.acme.issuers) > 0:
	case !b.acme.acceptTerms:
		err := r.pos.Errorf(`"%s" requires that you accept the terms of service of Let's Encrypt`, r.directive)
		err.Hint = `see https://letsencrypt.org/repository/, then add "acme_contact YOU@example.com accept_terms_of_service;" to the http block`
		return nil, err
	default:
		is = &ACMEIssuer{Pos: r.pos, Name: "Let's Encrypt", URI: LetsEncryptURI, AccountKeyType: DefaultKeyType}
		b.inheritIssuerSettings(is, b.cfg.HTTPAndStreamBlocks()[0])
		b.acme.issuers = append(b.acme.issuers, is)
	}
	return b.acme.issuers[0], nil
}

// canUseDNS01 reports whether the issuer allows the DNS-01 challenge and weir can publish its records.
func (b *builder) canUseDNS01(is *ACMEIssuer) bool {
	allowed := len(is.Challenges) == 0 || slices.Contains(is.Challenges, ChallengeDNS01)
	return allowed && (is.DNSProvider != nil || (b.cfg.Cluster != nil && b.cfg.Cluster.DNS != nil))
}

// canValidateWildcards reports whether the issuer has a usable challenge for wildcards.
func (b *builder) canValidateWildcards(is *ACMEIssuer) bool {
	return b.canUseDNS01(is) || slices.Contains(is.Challenges, ChallengeDNSPersist01)
}

// challengePorts returns the TCP ports on which weir can answer HTTP-01 and TLS-ALPN-01. CAs connect to 80 and 443, but
// those may be forwarded to any port.
func (b *builder) challengePorts() (plain, tls []uint16) {
	for _, h := range b.cfg.HTTPAndStreamBlocks() {
		for _, srv := range h.Servers {
			for i := range srv.Listens {
				switch l := &srv.Listens[i]; {
				case l.UDP:
				case l.SSL || !srv.TLS.Pos.On.IsZero():
					tls = append(tls, l.Port)
				case h == b.cfg.HTTP:
					plain = append(plain, l.Port)
				}
			}
		}
	}
	return plain, tls
}

// defaultChallenges returns the ACME challenge types that the configuration can answer, the most likely to succeed
// first.
func (b *builder) defaultChallenges(is *ACMEIssuer) (list []string) {
	plain, tls := b.challengePorts()
	if len(plain) > 0 {
		list = append(list, ChallengeHTTP01)
	}
	if len(tls) > 0 {
		list = append(list, ChallengeTLSALPN01)
	}
	if !slices.Contains(plain, 80) && slices.Contains(tls, 443) {
		slices.Reverse(list)
	}
	switch {
	case is.DNSProvider != nil:
		return append([]string{ChallengeDNS01}, list...)
	case b.canUseDNS01(is):
		is.dns01ForWildcardsOnly = len(list) > 0
		return append(list, ChallengeDNS01)
	}
	return list
}

// checkChallenges returns an error if c's issuer or its fallback has no usable challenge type for one of c's names.
func (b *builder) checkChallenges(c *ACMECertificate) error {
	for is := c.Issuer; is != nil && !is.IsLocal(); is = is.Fallback {
		if slices.Contains(is.Challenges, ChallengeDNS01) && !b.canUseDNS01(is) {
			err := is.Pos.Errorf(`issuer "%s" has no name server for the dns-01 challenge`, is.Name)
			err.Hint = hintDNS01
			return err
		}
		for _, name := range c.Names {
			if len(is.ChallengesFor(name)) > 0 {
				continue
			}
			err := c.Pos.Errorf(`issuer "%s" has no challenge that can validate "%s"`, is.Name, name)
			err.Hint = "add a server that listens on port 80, or on port 443 with ssl"
			if strings.HasPrefix(name, "*.") {
				err.Hint = "a wildcard requires the dns-01 challenge: " + hintDNS01
			}
			return err
		}
	}
	return nil
}
