package cert

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"
)

// clientSessionCacheSize is the number of upstream TLS sessions that one configuration caches for resumption.
const clientSessionCacheSize = 256

// ClientOptions are the proxy_ssl_* settings. Except for SessionReuse, the zero values are nginx's defaults: no
// verification and no SNI.
type ClientOptions struct {
	KeyPair      KeyPair  // proxy_ssl_certificate and proxy_ssl_certificate_key; no certificate is sent if empty
	PasswordFile string   // proxy_ssl_password_file
	Files        *Files   // cache shared within a generation; nil rereads every file
	Protocols    []string // proxy_ssl_protocols
	Ciphers      string   // proxy_ssl_ciphers; empty is DEFAULT
	Curves       string   // as for ssl_ecdh_curve
	ALPN         []string // protocols offered; none disables ALPN

	Name         string // expanded proxy_ssl_name; verified, and sent as SNI if ServerName is set
	ServerName   bool   // proxy_ssl_server_name
	SessionReuse bool   // proxy_ssl_session_reuse, which is on by default

	Verify         bool   // proxy_ssl_verify
	VerifyDepth    int    // proxy_ssl_verify_depth; see VerifyDepthSet
	VerifyDepthSet bool   // if false, the depth is 1
	TrustedCA      string // proxy_ssl_trusted_certificate
	CRL            string // proxy_ssl_crl
}

// Client holds the TLS configuration for upstream connections. It is immutable and safe for concurrent use.
type Client struct {
	config   *tls.Config
	verifier *verifier // nil disables verification
	sni      bool
}

// NewClient validates the options and loads the files they name.
func NewClient(o *ClientOptions) (*Client, error) {
	p, err := parseTLSParams(o.Protocols, o.Ciphers, "DEFAULT", o.Curves)
	if err != nil {
		return nil, err
	}
	c := &Client{config: p.config(), sni: o.ServerName}
	c.config.NextProtos = o.ALPN
	if len(o.ALPN) == 0 { // HTTP/2 forbids renegotiation
		c.config.Renegotiation = tls.RenegotiateFreelyAsClient
	}
	c.config.InsecureSkipVerify = true // VerifyConnection verifies, with nginx's rules and OpenSSL's messages
	files := o.Files
	if files == nil {
		files = &Files{}
	}
	if o.KeyPair.Certificate != "" {
		if err := c.setCertificate(o, files); err != nil {
			return nil, err
		}
	}
	if o.SessionReuse {
		c.config.ClientSessionCache = tls.NewLRUClientSessionCache(clientSessionCacheSize)
	}
	if o.Verify {
		if err := c.setVerify(o, files); err != nil {
			return nil, err
		}
	}
	c.setName(c.config, o.Name)
	return c, nil
}

// Config returns the configuration for ClientOptions.Name. It is shared by all connections and must not be modified.
func (c *Client) Config() *tls.Config { return c.config }

// WithName returns a configuration for another server name, for proxy_ssl_name with variables. It shares certificates
// and sessions with Config. Each call makes a copy, so callers should cache the result while the name is in use.
func (c *Client) WithName(name string) *tls.Config {
	config := c.config.Clone()
	c.setName(config, name)
	return config
}

// As is like WithName but uses a per-connection client certificate, which may be nil. It disables session resumption,
// because a resumed session would carry another connection's certificate.
func (c *Client) As(name string, certificate *tls.Certificate) *tls.Config {
	config := c.WithName(name)
	config.ClientSessionCache = nil
	if certificate != nil {
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return certificate, nil }
	}
	return config
}

// TrustID identifies the CAs and CRLs against which upstream certificates are verified. It changes with their contents
// and is empty if verification is off. A connection opened under a different TrustID must not be reused.
func (c *Client) TrustID() string {
	if c.verifier == nil {
		return ""
	}
	return hex.EncodeToString(c.verifier.policyHash[:])
}

func (c *Client) setName(config *tls.Config, name string) {
	host := name
	if h, _, err := net.SplitHostPort(name); err == nil {
		host = h
	}
	host = strings.Trim(host, "[]")
	// Without a name, crypto/tls caches sessions by remote address, which is correct for unnamed servers.
	config.ServerName = ""
	if _, err := netip.ParseAddr(host); c.sni && err != nil {
		config.ServerName = host // RFC 6066, section 3: literal addresses are not sent
	}
	if c.verifier != nil {
		config.VerifyConnection = func(state tls.ConnectionState) error { return c.verifyConnection(&state, host) }
	}
}

func (c *Client) setCertificate(o *ClientOptions, files *Files) error {
	certificate, err := files.Load(o.KeyPair, o.PasswordFile)
	if err != nil {
		return err
	}
	// Use the callback so that, as in OpenSSL, the certificate is sent even if the server's CA list omits its issuer.
	c.config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return certificate, nil }
	return nil
}

func (c *Client) setVerify(o *ClientOptions, files *Files) error {
	if o.TrustedCA == "" {
		return errors.New(`no proxy_ssl_trusted_certificate for proxy_ssl_verify`)
	}
	depth := defaultVerifyDepth
	if o.VerifyDepthSet {
		depth = o.VerifyDepth
	}
	var err error
	c.verifier, err = files.newVerifier([]string{o.TrustedCA}, o.CRL, depth, x509.ExtKeyUsageServerAuth)
	return err
}

// verifyConnection verifies the upstream's certificate. It also runs on resumed handshakes.
func (c *Client) verifyConnection(state *tls.ConnectionState, name string) error {
	if code := c.verifier.check(state.PeerCertificates, time.Now()); code != 0 {
		return fmt.Errorf("upstream SSL certificate verify error: (%d:%s)", code, reasonText(code))
	}
	if !matchesName(state.PeerCertificates[0], name) {
		return fmt.Errorf("upstream SSL certificate does not match %q", name)
	}
	return nil
}

// matchesName reports whether c is valid for a host name. Like OpenSSL, and unlike crypto/x509, it falls back to the
// common name if c has no DNS SANs.
func matchesName(c *x509.Certificate, name string) bool {
	if c.VerifyHostname(name) == nil {
		return true
	}
	if len(c.DNSNames) > 0 {
		return false
	}
	common := &x509.Certificate{DNSNames: []string{c.Subject.CommonName}}
	return c.Subject.CommonName != "" && common.VerifyHostname(name) == nil
}
