package config

import (
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
)

// DNSProviderKind is the directive that selects how an issuer publishes the records of DNS-01 challenges.
type DNSProviderKind string

// The DNS providers.
const (
	DNSProviderUpdate     DNSProviderKind = "dns_update" // dynamic updates (RFC 2136)
	DNSProviderHook       DNSProviderKind = "dns_hook"
	DNSProviderCloudflare DNSProviderKind = "dns_cloudflare"
)

const (
	defaultDNSTimeout = 2 * time.Minute
	maxDNSWait        = time.Hour
)

// DNSProvider is the dns_update, dns_hook or dns_cloudflare directive of an issuer.
type DNSProvider struct {
	Kind DNSProviderKind

	Server    string // dns_update: host:port
	KeyName   string // dns_update: TSIG key name, with a trailing dot
	Algorithm string // dns_update
	Secret    string // the TSIG secret or the API token: an absolute file name, or "data:" and the secret
	Hook      string // dns_hook: the name of an element of Main.DNSHooks

	Delay   *time.Duration // if not nil, a fixed wait that replaces the queries to the authoritative servers
	Timeout time.Duration  // for a call of the hook or the API, and for the record to reach the authoritative servers
}

// DNSHook is an acme_dns_hook directive. It is in the main context, so no version of the shared configuration can name a program.
type DNSHook struct {
	Pos     Pos
	Name    string
	Program string // absolute path
}

// FindDNSHook returns the hook with the given name, or nil.
func (m *Main) FindDNSHook(name string) *DNSHook {
	if i := slices.IndexFunc(m.DNSHooks, func(h *DNSHook) bool { return h.Name == name }); i >= 0 {
		return m.DNSHooks[i]
	}
	return nil
}

// addDNSHook parses "acme_dns_hook NAME PROGRAM".
func addDNSHook(s *blockScope, d *Directive) error {
	name := d.Args[0]
	switch {
	case !isDNSHookName(name):
		return d.Pos.Errorf(`invalid hook name "%s": use letters, digits, "_" and "-"`, name)
	case s.mainConfig.FindDNSHook(name) != nil:
		return d.Pos.Errorf(`duplicate "acme_dns_hook" "%s"`, name)
	case d.Args[1] == "" || hasVars(d.Args[1]):
		return directiveError(d, "invalid value")
	}
	program := s.fileFromConfDir(d.Pos, d.Args[1], FileProgram)
	s.mainConfig.DNSHooks = append(s.mainConfig.DNSHooks, &DNSHook{Pos: d.Pos, Name: name, Program: program})
	return nil
}

func isDNSHookName(name string) bool {
	return !strings.Contains(name, ".") && isDomainName(ascii.ToLower(name))
}

// setDNSHook parses "dns_hook NAME [delay=TIME] [timeout=TIME]".
func (is *ACMEIssuer) setDNSHook(_ *blockScope, d *Directive) error {
	if !isDNSHookName(d.Args[0]) {
		err := d.Pos.Errorf(`invalid hook name "%s"`, d.Args[0])
		err.Hint = `"dns_hook" takes the name of an "acme_dns_hook NAME PROGRAM;" in the main context of the node's own file`
		return err
	}
	return is.setDNSProvider(d, &DNSProvider{Kind: DNSProviderHook, Hook: d.Args[0]}, d.Args[1:])
}

// setDNSCloudflare parses "dns_cloudflare FILE [delay=TIME] [timeout=TIME]".
func (is *ACMEIssuer) setDNSCloudflare(s *blockScope, d *Directive) error {
	if d.Args[0] == "" {
		return directiveError(d, "invalid value")
	}
	return is.setDNSProvider(d, &DNSProvider{Kind: DNSProviderCloudflare, Secret: s.resolveSecretPath(d.Pos, d.Args[0], FileInput)}, d.Args[1:])
}

// setDNSUpdate parses "dns_update SERVER key=NAME secret=FILE [algorithm=NAME] [delay=TIME] [timeout=TIME]".
func (is *ACMEIssuer) setDNSUpdate(s *blockScope, d *Directive) error {
	hp, errMsg := parseHostPort(d.Args[0], 53, false)
	if errMsg != "" || hp.unixPath != "" {
		return d.Pos.Errorf(`invalid address "%s" in the "dns_update" directive`, d.Args[0])
	}
	p := &DNSProvider{Kind: DNSProviderUpdate, Server: hp.String(), Algorithm: "hmac-sha256"}
	var others []string
	for _, param := range d.Args[1:] {
		name, value, _ := strings.Cut(param, "=")
		ok := true
		switch name {
		case "key":
			value = ascii.ToLower(strings.TrimSuffix(value, "."))
			p.KeyName = value + "."
			ok = isDomainName(value)
		case "secret":
			p.Secret = s.resolveSecretPath(d.Pos, value, FileInput)
			ok = value != ""
		case "algorithm":
			p.Algorithm = value
			ok = slices.Contains([]string{"hmac-sha1", "hmac-sha224", "hmac-sha256", "hmac-sha384", "hmac-sha512"}, value)
		default:
			others = append(others, param)
		}
		if !ok {
			return invalidParam(d, param)
		}
	}
	if err := is.setDNSProvider(d, p, others); err != nil {
		return err
	}
	if p.KeyName == "" || p.Secret == "" {
		return d.Pos.Errorf(`"dns_update" must have "key" and "secret" parameters`)
	}
	return nil
}

// setDNSProvider parses the parameters that all providers have, and makes p the issuer's provider.
func (is *ACMEIssuer) setDNSProvider(d *Directive, p *DNSProvider, params []string) error {
	if is.DNSProvider != nil {
		return d.Pos.Errorf(`"%s" cannot be used with "%s": an issuer has one DNS provider`, d.Name, is.DNSProvider.Kind)
	}
	p.Timeout = defaultDNSTimeout
	for _, param := range params {
		name, value, _ := strings.Cut(param, "=")
		duration, ok := parseTime(value, false)
		switch {
		case !ok || duration > maxDNSWait:
			return invalidParam(d, param)
		case name == "delay":
			p.Delay = &duration
		case name == "timeout" && duration > 0:
			p.Timeout = duration
		default:
			return invalidParam(d, param)
		}
	}
	is.DNSProvider = p
	return nil
}
