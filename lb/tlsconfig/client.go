package tlsconfig

import (
	"cmp"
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

// ClientOptions are the proxy_ssl_* settings. Except for SessionReuse and VerifyDepth, the zero values are nginx's defaults: no
// verification and no SNI.
type ClientOptions struct {
	KeyPair      KeyPair     // proxy_ssl_certificate and proxy_ssl_certificate_key; no certificate is sent if empty
	PasswordFile string      // proxy_ssl_password_file
	FileLoader   *FileLoader // cache shared within a generation; nil rereads every file
	Protocols    []string    // proxy_ssl_protocols
	Ciphers      string      // proxy_ssl_ciphers; empty is DEFAULT
	Curves       string      // key exchange groups, in the syntax of ssl_ecdh_curve
	ALPN         []string    // protocols offered; none disables ALPN

	UpstreamName string // expanded proxy_ssl_name; the upstream's certificate is verified against it, and it is sent as SNI if SendSNI is set
	SendSNI      bool   // proxy_ssl_server_name
	SessionReuse bool   // proxy_ssl_session_reuse, which is on by default

	VerifyUpstream bool   // proxy_ssl_verify
	VerifyDepth    int    // proxy_ssl_verify_depth
	TrustedCAFile  string // proxy_ssl_trusted_certificate
	CRLFile        string // proxy_ssl_crl
}

// Client holds the TLS configuration for upstream connections. It is immutable and safe for concurrent use.
type Client struct {
	config   *tls.Config
	verifier *chainVerifier // nil disables verification
	sendSNI  bool
}

// NewClient validates the options and loads the files they name.
func NewClient(o *ClientOptions) (*Client, error) {
	files := cmp.Or(o.FileLoader, &FileLoader{})
	p, err := files.parseTLSParams(o.Protocols, o.Ciphers, "DEFAULT", o.Curves)
	if err != nil {
		return nil, err
	}
	c := &Client{config: p.config(), sendSNI: o.SendSNI}
	c.config.NextProtos = o.ALPN
	if len(o.ALPN) == 0 { // allow renegotiation only without ALPN, because HTTP/2 forbids it
		c.config.Renegotiation = tls.RenegotiateFreelyAsClient
	}
	c.config.InsecureSkipVerify = true // VerifyConnection checks the certificate instead, with nginx's rules and OpenSSL's messages
	if o.KeyPair.Certificate != "" {
		certificate, err := files.LoadCertificate(o.KeyPair, o.PasswordFile)
		if err != nil {
			return nil, err
		}
		// Use the callback so that, as in OpenSSL, the certificate is sent even if the server's CA list omits its issuer.
		c.config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return certificate, nil }
	}
	if o.SessionReuse {
		c.config.ClientSessionCache = tls.NewLRUClientSessionCache(clientSessionCacheSize)
	}
	if o.VerifyUpstream {
		if o.TrustedCAFile == "" {
			return nil, errors.New(`no proxy_ssl_trusted_certificate for proxy_ssl_verify`)
		}
		c.verifier, err = files.newVerifier([]string{o.TrustedCAFile}, o.CRLFile, o.VerifyDepth, x509.ExtKeyUsageServerAuth)
		if err != nil {
			return nil, err
		}
	}
	c.setServerName(c.config, o.UpstreamName)
	return c, nil
}

// Config returns the configuration for ClientOptions.UpstreamName. It is shared by all connections and must not be
// modified.
func (c *Client) Config() *tls.Config { return c.config }

// ConfigForServerName returns a configuration for another server name, for proxy_ssl_name with variables. It shares certificates
// and sessions with Config. Each call makes a copy, so callers should cache the result while the name is in use.
func (c *Client) ConfigForServerName(name string) *tls.Config {
	config := c.config.Clone()
	c.setServerName(config, name)
	return config
}

// ConfigWithCertificate is like ConfigForServerName but uses a per-connection client certificate, which may be nil. It disables session resumption,
// because a resumed session would carry another connection's certificate.
func (c *Client) ConfigWithCertificate(name string, certificate *tls.Certificate) *tls.Config {
	config := c.ConfigForServerName(name)
	config.ClientSessionCache = nil
	if certificate != nil {
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return certificate, nil }
	}
	return config
}

// TrustSettingsHash identifies the CAs and CRLs against which upstream certificates are verified. It changes with their contents
// and is empty if verification is off. A connection opened under a different TrustSettingsHash must not be reused.
func (c *Client) TrustSettingsHash() string {
	if c.verifier == nil {
		return ""
	}
	return hex.EncodeToString(c.verifier.settingsHash[:])
}

func (c *Client) setServerName(config *tls.Config, name string) {
	host := name
	if h, _, err := net.SplitHostPort(name); err == nil {
		host = h
	}
	host = strings.Trim(host, "[]")
	// With an empty ServerName, crypto/tls keys its session cache by remote address, which is correct when no SNI is
	// sent.
	config.ServerName = ""
	if _, err := netip.ParseAddr(host); c.sendSNI && err != nil {
		config.ServerName = host // send SNI only for host names, not IP addresses (RFC 6066, section 3)
	}
	if c.verifier != nil {
		config.VerifyConnection = func(state tls.ConnectionState) error { return c.verifyConnection(&state, host) }
	}
}

// verifyConnection verifies the upstream's certificate. It also runs on resumed handshakes.
func (c *Client) verifyConnection(state *tls.ConnectionState, name string) error {
	if _, code := c.verifier.verifyChain(state.PeerCertificates, time.Now()); code != 0 {
		return fmt.Errorf("upstream SSL certificate verify error: (%d:%s)", code, verifyErrorText(code))
	}
	if !certMatchesHost(state.PeerCertificates[0], name) {
		return fmt.Errorf("upstream SSL certificate does not match %q", name)
	}
	return nil
}

// certMatchesHost reports whether c is valid for a host name. Like OpenSSL, and unlike crypto/x509, it falls back to the
// common name if c has no DNS SANs.
func certMatchesHost(c *x509.Certificate, name string) bool {
	if c.VerifyHostname(name) == nil {
		return true
	}
	if len(c.DNSNames) > 0 {
		return false
	}
	common := &x509.Certificate{DNSNames: []string{c.Subject.CommonName}}
	return c.Subject.CommonName != "" && common.VerifyHostname(name) == nil
}
