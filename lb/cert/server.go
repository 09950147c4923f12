package cert

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
)

// defaultSessionTimeout is nginx's default for ssl_session_timeout.
const defaultSessionTimeout = 5 * time.Minute

// ServerOptions are the ssl_* settings of a virtual server. The zero value of each field is nginx's default.
type ServerOptions struct {
	KeyPairs     []KeyPair // ssl_certificate with ssl_certificate_key, in order
	PasswordFile string    // ssl_password_file
	Files        *Files    // cache shared within a generation; nil rereads every file

	// DynamicCertificates means that certificates are chosen per handshake, as for file names with variables. KeyPairs
	// is not read, and every connection needs WithCertificate.
	DynamicCertificates bool

	Protocols []string // ssl_protocols
	Ciphers   string   // ssl_ciphers; empty is HIGH:!aNULL:!MD5
	Curves    string   // ssl_ecdh_curve
	ALPN      []string // offered protocols in order of preference; empty disables ALPN

	TicketKeys     *TicketKeys   // nil, like NoTickets, disables session resumption
	NoTickets      bool          // ssl_session_tickets off
	SessionTimeout time.Duration // ssl_session_timeout; 0 is five minutes

	ClientVerify    VerifyMode // ssl_verify_client
	ClientCA        string     // ssl_client_certificate: trusted and advertised to clients
	TrustedCA       string     // ssl_trusted_certificate: trusted but not advertised
	CRL             string     // ssl_crl
	VerifyDepth     int        // ssl_verify_depth; see VerifyDepthSet
	VerifyDepthSet  bool       // if false, the depth is 1
	RejectHandshake bool       // ssl_reject_handshake on

	Stapling  StaplingOptions
	OCSPCheck OCSPCheckOptions
}

// Server holds the TLS configuration of one virtual server. It is immutable and safe for concurrent use.
type Server struct {
	config      *tls.Config
	mode        VerifyMode
	verifier    *verifier
	ocspChecker *ocspChecker // nil if ssl_ocsp is off
	ignored     struct{ ciphers, curves []string }
	leaves      []*x509.Certificate
}

// NewServer loads the files that the options name and validates everything that does not depend on a connection.
func NewServer(o *ServerOptions) (*Server, error) {
	s := &Server{mode: o.ClientVerify}
	if o.RejectHandshake {
		s.config = &tls.Config{} // without a certificate crypto/tls answers with the alert unrecognized_name
		return s, nil
	}
	params, err := parseTLSParams(o.Protocols, o.Ciphers, "HIGH:!aNULL:!MD5", o.Curves)
	if err != nil {
		return nil, err
	}
	s.config, s.ignored.ciphers, s.ignored.curves = params.config(), params.ciphers.Ignored, params.ignoredCurves
	s.config.NextProtos = o.ALPN
	files := o.Files
	if files == nil {
		files = &Files{}
	}
	if err := s.setCertificates(o, files); err != nil {
		return nil, err
	}
	if err := s.setClientVerify(o, files); err != nil {
		return nil, err
	}
	if err := s.setStapling(o, files); err != nil {
		return nil, err
	}
	s.config.SessionTicketsDisabled = o.NoTickets || o.TicketKeys == nil
	if !s.config.SessionTicketsDisabled {
		timeout := o.SessionTimeout
		if timeout == 0 {
			timeout = defaultSessionTimeout
		}
		o.TicketKeys.install(s.config, timeout)
	}
	return s, nil
}

// Config returns the configuration that all connections of the server share. It must not be modified or cloned per
// connection.
func (s *Server) Config() *tls.Config { return s.config }

// IgnoredCiphers returns the unknown names in the cipher list, for a notice to the operator.
func (s *Server) IgnoredCiphers() []string { return s.ignored.ciphers }

// IgnoredCurves returns the unknown names in the curve list.
func (s *Server) IgnoredCurves() []string { return s.ignored.curves }

// Leaves returns the server's leaf certificates, in the order of ServerOptions.KeyPairs.
func (s *Server) Leaves() []*x509.Certificate { return s.leaves }

// UncoveredNames returns the server_name values that none of the server's certificates covers. A leading wildcard
// counts as covered if any name under it is. Names with a trailing wildcard and names without a dot, such as catch-all
// names, are skipped.
func (s *Server) UncoveredNames(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return !strings.Contains(strings.Trim(name, ".*"), ".") || name[len(name)-1] == '*' || len(s.leaves) == 0 || slices.ContainsFunc(s.leaves, func(c *x509.Certificate) bool { return coversName(c, name) })
	})
}

// NamesSummary lists up to five names that the certificates cover, for use in messages.
func (s *Server) NamesSummary() string {
	var names []string
	for _, c := range s.leaves {
		if names = append(names, c.DNSNames...); len(c.DNSNames) == 0 {
			names = append(names, c.Subject.CommonName)
		}
	}
	if len(names) > 5 {
		names = append(names[:5], "…")
	}
	return strings.Join(names, ", ")
}

func coversName(c *x509.Certificate, name string) bool {
	suffix := strings.TrimPrefix(name, "*")
	return matchesName(c, name) || suffix[0] == '.' && slices.ContainsFunc(append(c.DNSNames, c.Subject.CommonName), func(certName string) bool {
		return strings.HasSuffix("."+ascii.ToLower(certName), suffix)
	})
}

// CertificateFor returns the certificate that the server presents for hello, or nil.
func (s *Server) CertificateFor(hello *tls.ClientHelloInfo) *tls.Certificate {
	if len(s.config.Certificates) > 0 {
		return &s.config.Certificates[0]
	}
	if s.config.GetCertificate == nil {
		return nil
	}
	c, _ := s.config.GetCertificate(hello) // the handshake reports the error
	return c
}

// WithCertificate returns a copy of s with a different certificate source, for one handshake.
func (s *Server) WithCertificate(getCertificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)) *Server {
	t := *s
	t.config = s.config.Clone()
	t.config.GetCertificate = getCertificate
	return &t
}

// WithALPN returns a copy of s that offers the given protocols, in order of preference.
func (s *Server) WithALPN(protocols ...string) *Server {
	t := *s
	t.config = s.config.Clone()
	t.config.NextProtos = protocols
	return &t
}

// ListenerConfig returns the TLS configuration for a listening address. Each handshake continues with the server that
// selectServer returns for the ParseClientHello; nil rejects it with unrecognized_name. selectServer may read the current
// generation, so one configuration works across reloads.
func ListenerConfig(selectServer func(hello *tls.ClientHelloInfo) *Server) *tls.Config {
	reject := &tls.Config{}
	return &tls.Config{
		MinVersion:             tls.VersionTLS10, // the selected server's config decides
		SessionTicketsDisabled: true,             // likewise; avoids generating unused keys
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			if s := selectServer(hello); s != nil {
				return s.config, nil
			}
			return reject, nil
		},
	}
}

func (s *Server) setCertificates(o *ServerOptions, files *Files) error {
	if o.DynamicCertificates {
		return nil // without WithCertificate crypto/tls finds none and refuses the handshake
	}
	if len(o.KeyPairs) == 0 {
		return errors.New(`no "ssl_certificate" is defined`)
	}
	for _, pair := range o.KeyPairs {
		c, err := files.Load(pair, o.PasswordFile)
		if err != nil {
			return err
		}
		s.config.Certificates = append(s.config.Certificates, *c)
		s.leaves = append(s.leaves, c.Leaf)
	}
	if len(s.config.Certificates) > 1 {
		// If Certificates is set, crypto/tls does not call GetCertificate for clients without SNI.
		s.config.GetCertificate, s.config.Certificates = newCertificateSelector(s.config.Certificates), nil
	}
	return nil
}

// newCertificateSelector returns a GetCertificate function that picks a certificate the client supports. It prefers
// elliptic curve keys, whose signatures are much cheaper than RSA's.
func newCertificateSelector(certificates []tls.Certificate) func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	order := make([]*tls.Certificate, len(certificates))
	for i := range certificates {
		order[i] = &certificates[i]
	}
	order = byPreference(order)
	return func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		return selectCertificate(order, hello), nil
	}
}

// byPreference returns the certificates that may be served, cheapest signature first. As in
// OpenSSL, a certificate replaces an earlier one with the same key type.
func byPreference(list []*tls.Certificate) (order []*tls.Certificate) {
	for _, c := range list {
		order = append(slices.DeleteFunc(order, func(earlier *tls.Certificate) bool {
			return earlier.Leaf.PublicKeyAlgorithm == c.Leaf.PublicKeyAlgorithm
		}), c)
	}
	slices.SortStableFunc(order, func(a, b *tls.Certificate) int { return signingCost(a) - signingCost(b) })
	return order
}

// selectCertificate returns the first certificate that the client supports, or else the last.
func selectCertificate(order []*tls.Certificate, hello *tls.ClientHelloInfo) *tls.Certificate {
	withoutSNI := *hello
	withoutSNI.ServerName = "" // the virtual server is already selected, so skip name matching
	for _, c := range order {
		if withoutSNI.SupportsCertificate(c) == nil {
			return c
		}
	}
	return order[len(order)-1]
}

func signingCost(c *tls.Certificate) int {
	switch c.Leaf.PublicKey.(type) {
	case ed25519.PublicKey, *ecdsa.PublicKey:
		return 0
	}
	return 1
}

// tlsParams are the settings common to servers and clients.
type tlsParams struct {
	protocols     Protocols
	ciphers       CipherList
	curves        []tls.CurveID
	ignoredCurves []string
}

func parseTLSParams(protocols []string, ciphers, defaultCiphers, curves string) (p tlsParams, err error) {
	if p.protocols, err = ParseProtocols(protocols); err != nil {
		return p, err
	}
	if ciphers == "" {
		ciphers = defaultCiphers
	}
	if p.ciphers, err = ParseCiphers(ciphers); err != nil {
		return p, err
	}
	p.curves, p.ignoredCurves, err = ParseCurves(curves)
	return p, err
}

func (p *tlsParams) config() *tls.Config {
	return &tls.Config{
		MinVersion:       p.protocols.Min,
		MaxVersion:       p.protocols.Max,
		CipherSuites:     p.ciphers.IDs,
		CurvePreferences: p.curves,
	}
}
