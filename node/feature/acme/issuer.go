package acme

import (
	"crypto"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/node/feature/acme/acmedns"
)

// Config is the ACME part of a configuration, with the files that it names loaded.
type Config struct {
	host     host.Host
	source   *config.Config
	readFile func(name string) ([]byte, error)
	issuers  map[*config.ACMEIssuer]*issuer

	approvers      []*approver // one for each distinct acme_on_demand directive
	approverByKey  map[string]*approver
	approverByConf map[*config.OnDemand]*approver
	onDemandURIs   map[string]bool // of their issuers and fallbacks
}

// issuer is a configured ACME CA with its loaded credentials.
type issuer struct {
	*config.ACMEIssuer
	fallback           *issuer
	accountKey         crypto.Signer // from account_key FILE, or nil
	externalAccountKey []byte
	dnsEnv             acmedns.Env
	dnsProvider        acmedns.Provider // nil without DNSProvider
	settingsHash       string           // hash of the settings that can make an order fail, including those of the fallback issuer
	transport          *http.Transport

	accountLock chan struct{} // holds a value while a job uses the stored account; unlike a mutex, waiting for it can be canceled

	rateLimitMu           sync.Mutex
	consecutiveRateLimits int       // consecutive attempts that the CA has rate-limited
	pausedUntil           time.Time // after repeated rate limiting, no issuance attempt with this CA starts before this time
}

// NewConfig loads the files of the issuers that cfg uses, which are then reached through h. readFile may be nil for config.ReadFile.
func NewConfig(h host.Host, cfg *config.Config, readFile func(name string) ([]byte, error)) (*Config, error) {
	c := &Config{host: h, source: cfg, readFile: readFile, issuers: map[*config.ACMEIssuer]*issuer{}}
	files := c.newFileLoader()
	for _, conf := range cfg.ACMEIssuers() {
		is, err := c.loadIssuer(conf, files)
		if err != nil {
			return nil, err
		}
		c.issuers[conf] = is
	}
	for conf, is := range c.issuers {
		is.fallback = c.issuers[conf.Fallback]
		if is.fallback != nil {
			is.settingsHash += is.fallback.settingsHash
		}
	}
	c.addApprovers()
	return c, nil
}

func (c *Config) newFileLoader() *tlsconfig.FileLoader {
	local := &tlsconfig.FileLoader{ReadFile: c.readFile}
	return &tlsconfig.FileLoader{ReadFile: func(name string) ([]byte, error) {
		if text, ok := c.source.PackedFile(name); ok {
			return text, nil
		}
		return local.Read(name)
	}}
}

func (c *Config) loadIssuer(conf *config.ACMEIssuer, files *tlsconfig.FileLoader) (*issuer, error) {
	is, err := newIssuer(c.host, conf, &c.source.Main, files)
	if err != nil {
		return nil, c.source.RedactError(conf.Pos.Errorf(`"acme_issuer" "%s": %v`, conf.Name, err))
	}
	return is, nil
}

func (c *Config) addApprovers() {
	c.approverByKey = map[string]*approver{}
	c.approverByConf = map[*config.OnDemand]*approver{}
	c.onDemandURIs = map[string]bool{}
	for _, conf := range c.source.OnDemand {
		a := c.approverByKey[approverKey(conf)]
		if a == nil {
			a = newApprover(c.host, conf, c.issuers[conf.Issuer])
			c.approvers = append(c.approvers, a)
			c.approverByKey[a.key] = a
		}
		c.approverByConf[conf] = a
		for _, is := range a.issuer.selfAndFallback() {
			c.onDemandURIs[is.URI] = true
		}
	}
}

// approverFor returns the approver for a directive, or nil. During a reload, conf may be from another configuration than c, which may
// be nil.
func (c *Config) approverFor(conf *config.OnDemand) *approver {
	if c == nil {
		return nil
	}
	if a := c.approverByConf[conf]; a != nil {
		return a
	}
	return c.approverByKey[approverKey(conf)]
}

func newIssuer(h host.Host, conf *config.ACMEIssuer, main *config.Main, files *tlsconfig.FileLoader) (*issuer, error) {
	is := &issuer{ACMEIssuer: conf, dnsEnv: acmedns.Env{Host: h, Resolver: conf.Resolver}, accountLock: make(chan struct{}, 1)}
	var roots *x509.CertPool
	var err error
	if conf.TrustedCertificate != "" {
		roots, err = files.LoadCertPool(conf.TrustedCertificate)
		if err != nil {
			return nil, err
		}
	}
	if conf.AccountKeyFile != "" {
		is.accountKey, err = files.LoadPrivateKey(conf.AccountKeyFile)
		if err != nil {
			return nil, err
		}
		if !isAccountKey(is.accountKey) {
			return nil, fmt.Errorf("account key %q must be an ECDSA or RSA key", conf.AccountKeyFile)
		}
	}
	is.externalAccountKey, err = readSecret(conf.ExternalKey, files)
	if err != nil {
		return nil, fmt.Errorf(`"external_account_key": %w`, err)
	}
	var dnsSecret []byte
	is.dnsProvider, dnsSecret, err = is.newDNSProvider(main, files)
	if err != nil {
		return nil, err
	}
	is.settingsHash = hashOf(conf.URI, conf.AcceptTerms, conf.Contacts, conf.Challenges, conf.Profile, conf.ProfileRequired, conf.CommonNameInCSR,
		conf.SkipVerify, conf.TrustedCertificate, conf.AccountKeyFile, conf.ExternalKeyID, is.externalAccountKey, conf.DNSProvider, dnsSecret)
	if is.accountKey != nil {
		is.settingsHash = hashOf(is.settingsHash, is.accountPublicKey())
	}
	is.transport = host.NewHTTPTransport(is.dnsEnv.Dialer())
	is.transport.Proxy = http.ProxyFromEnvironment
	is.transport.TLSClientConfig = &tls.Config{RootCAs: roots, InsecureSkipVerify: conf.SkipVerify} //nolint:gosec // "ssl_verify off"
	is.transport.MaxIdleConnsPerHost = maxJobsPerPool
	is.transport.IdleConnTimeout = 30 * time.Second
	return is, nil
}

// readSecret returns the secret in a file or after "data:". It returns nil if source is empty.
func readSecret(source string, files *tlsconfig.FileLoader) ([]byte, error) {
	if source == "" {
		return nil, nil
	}
	text, err := readSecretText(source, files)
	if err != nil {
		return nil, err
	}
	return parseSecret(text)
}

// readSecretText returns the contents of a file, or the text after "data:".
func readSecretText(source string, files *tlsconfig.FileLoader) ([]byte, error) {
	if text, inline := strings.CutPrefix(source, "data:"); inline {
		return []byte(text), nil
	}
	return files.Read(source)
}

// parseSecret decodes a secret in standard or URL-safe base64, with or without padding.
func parseSecret(text []byte) ([]byte, error) {
	text = config.NormalizeFileText(text)
	secret, err := base64.RawURLEncoding.DecodeString(strings.NewReplacer("+", "-", "/", "_", "=", "").Replace(string(ascii.TrimSpace(text))))
	if err != nil || len(secret) == 0 {
		return nil, errors.New("the secret must consist of a base64-encoded key and nothing else")
	}
	return secret, nil
}

func hashOf(values ...any) string {
	sum := sha256.Sum256(encode(values))
	return hex.EncodeToString(sum[:8])
}

// selfAndFallback returns the issuers to try, in order.
func (is *issuer) selfAndFallback() []*issuer {
	if is.fallback == nil {
		return []*issuer{is}
	}
	return []*issuer{is, is.fallback}
}

// recordAttempt pauses the issuer when several issuance attempts in a row are rate-limited. A single attempt may have
// hit a per-domain limit that its message does not show, which must not delay other certificates.
func (is *issuer) recordAttempt(limitedUntil, now time.Time) {
	is.rateLimitMu.Lock()
	defer is.rateLimitMu.Unlock()
	if limitedUntil.IsZero() {
		is.consecutiveRateLimits = 0
	} else {
		is.consecutiveRateLimits++
		if is.consecutiveRateLimits >= 3 {
			is.pausedUntil = earlier(limitedUntil, now.Add(time.Minute))
		}
	}
}

// remainingPause returns how long no attempt may start.
func (is *issuer) remainingPause(now time.Time) time.Duration {
	is.rateLimitMu.Lock()
	defer is.rateLimitMu.Unlock()
	return max(is.pausedUntil.Sub(now), 0)
}
