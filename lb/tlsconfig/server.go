package tlsconfig

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

// defaultSessionTimeout is nginx's default for ssl_session_timeout.
const defaultSessionTimeout = 5 * time.Minute

// ServerOptions are the ssl_* settings of a virtual server. Except for VerifyDepth, zero values are nginx's defaults.
type ServerOptions struct {
	KeyPairs     []KeyPair        // ssl_certificate with ssl_certificate_key, in order
	OnDemand     *config.OnDemand // acme_on_demand, or nil
	PasswordFile string           // ssl_password_file
	FileLoader   *FileLoader      // cache shared within a generation; nil rereads every file

	// DynamicCertificates means that certificates are chosen per handshake, as for file names with variables. KeyPairs
	// is not read, and every connection needs WithCertificate.
	DynamicCertificates bool

	Protocols []string // ssl_protocols
	Ciphers   string   // ssl_ciphers; empty is HIGH:!aNULL:!MD5
	Curves    string   // ssl_ecdh_curve
	ALPN      []string // offered protocols in order of preference; empty disables ALPN

	TicketKeys        *TicketKeys   // if nil, session resumption is disabled
	SessionTicketsOff bool          // ssl_session_tickets off
	SessionTimeout    time.Duration // ssl_session_timeout; 0 is five minutes

	ClientVerify    VerifyMode // ssl_verify_client
	ClientCAFile    string     // ssl_client_certificate: trusted and advertised to clients
	TrustedCAFile   string     // ssl_trusted_certificate: trusted but not advertised
	CRLFile         string     // ssl_crl
	VerifyDepth     int        // ssl_verify_depth
	RejectHandshake bool       // ssl_reject_handshake on

	Stapling  StaplingOptions
	OCSPCheck OCSPCheckOptions
}

// Server holds the TLS configuration of one virtual server. It is immutable, except that its certificates
// can be replaced (see Slot), and safe for concurrent use.
type Server struct {
	config                  *tls.Config
	verifyMode              VerifyMode
	verifier                *chainVerifier
	ocspChecker             *ocspChecker // nil if ssl_ocsp is off
	ignoredCiphersAndCurves struct{ ciphers, curves []string }
	leafCerts               []*x509.Certificate // the leaf certificates as they were when the configuration was loaded
	managedCerts            *ManagedStore
	onDemand                *onDemandCertificates // nil without acme_on_demand
}

// NewServer loads the files that the options name and validates everything that does not depend on a connection.
func NewServer(o *ServerOptions) (*Server, error) {
	files := cmp.Or(o.FileLoader, &FileLoader{})
	s := &Server{verifyMode: o.ClientVerify, managedCerts: files.ManagedCerts}
	if o.RejectHandshake {
		s.config = &tls.Config{} // without a certificate crypto/tls answers with the alert unrecognized_name
		return s, nil
	}
	params, err := files.parseTLSParams(o.Protocols, o.Ciphers, "HIGH:!aNULL:!MD5", o.Curves)
	if err != nil {
		return nil, err
	}
	s.config = params.config()
	s.ignoredCiphersAndCurves.ciphers = params.ciphers.UnknownNames
	s.ignoredCiphersAndCurves.curves = params.ignoredCurves
	s.config.NextProtos = o.ALPN
	certificates, err := loadCertificateSet(o, files)
	if err != nil {
		return nil, err
	}
	if err := s.setClientVerify(o, files); err != nil {
		return nil, err
	}
	if err := s.setCertificates(certificates, o, files); err != nil {
		return nil, err
	}
	if o.OnDemand != nil {
		s.onDemand = &onDemandCertificates{conf: o.OnDemand, own: certificates, managedCerts: files.ManagedCerts}
		s.config.GetCertificate = droppingClosedClients(s.onDemand.getCertificate)
	}
	s.config.SessionTicketsDisabled = o.SessionTicketsOff || o.TicketKeys == nil
	if !s.config.SessionTicketsDisabled {
		o.TicketKeys.installInConfig(s.config, cmp.Or(o.SessionTimeout, defaultSessionTimeout))
	}
	return s, nil
}

// IgnoredCiphers returns the unknown names in the cipher list, for a notice to the operator.
func (s *Server) IgnoredCiphers() []string { return s.ignoredCiphersAndCurves.ciphers }

// IgnoredCurves returns the unknown names in the curve list.
func (s *Server) IgnoredCurves() []string { return s.ignoredCiphersAndCurves.curves }

// NamesNotInCertificates returns the server_name values that none of the server's certificates covers. A leading wildcard
// counts as covered if any name under it is. Names with a trailing wildcard and names without a dot, such as catch-all
// names, are skipped.
func (s *Server) NamesNotInCertificates(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return !strings.Contains(strings.Trim(name, ".*"), ".") || name[len(name)-1] == '*' || len(s.leafCerts) == 0 ||
			slices.ContainsFunc(s.leafCerts, func(c *x509.Certificate) bool { return CoversName(c, name) })
	})
}

// CertNamesSummary lists up to five names that the certificates cover, for use in messages.
func (s *Server) CertNamesSummary() string {
	var names []string
	for _, c := range s.leafCerts {
		names = append(names, c.DNSNames...)
		if len(c.DNSNames) == 0 {
			names = append(names, c.Subject.CommonName)
		}
	}
	if len(names) > 5 {
		names = append(names[:5], "…")
	}
	return strings.Join(names, ", ")
}

// CoversName reports whether c is valid for a server_name value. A leading wildcard is covered if any name under it is.
func CoversName(c *x509.Certificate, name string) bool {
	suffix := strings.TrimPrefix(name, "*")
	return certMatchesHost(c, name) ||
		(suffix[0] == '.' && slices.ContainsFunc(append(c.DNSNames, c.Subject.CommonName), func(certName string) bool {
			return strings.HasSuffix("."+ascii.ToLower(certName), suffix)
		}))
}

// RecordingCertificate returns the server with which to continue a handshake so that info learns the server's certificate. It is
// recorded at once if possible, because a resumed session selects none.
func (s *Server) RecordingCertificate(hello *tls.ClientHelloInfo, info *ClientHello) *Server {
	record := func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		c, err := s.config.GetCertificate(hello)
		info.SetServerCertificate(c)
		return c, err
	}
	switch {
	case s.onDemand != nil:
		info.SetServerCertificate(s.onDemand.available(hello))
		return s.WithCertificate(record)
	case s.config.GetCertificate != nil:
		_, _ = record(hello) // the handshake itself reports the error
	}
	return s
}

// OrdersOnDemand reports whether the server obtains certificates for the names that its own do not cover.
func (s *Server) OrdersOnDemand() bool { return s.onDemand != nil }

// WithCertificate returns a copy of s with a different certificate source, for one handshake.
func (s *Server) WithCertificate(getCertificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)) *Server {
	t := *s
	t.config = s.config.Clone()
	t.config.GetCertificate = droppingClosedClients(getCertificate)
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
// selectServer returns for the ClientHello; nil rejects it with unrecognized_name. selectServer may read the current
// generation, so one configuration works across reloads.
func ListenerConfig(selectServer func(hello *tls.ClientHelloInfo) *Server) *tls.Config {
	reject := &tls.Config{}
	return &tls.Config{
		MinVersion:             tls.VersionTLS10, // the selected virtual server's config sets the real minimum version
		SessionTicketsDisabled: true,             // the selected virtual server's config handles tickets, so do not generate unused keys here
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			if s := selectServer(hello); s != nil {
				return s.config, nil
			}
			return reject, nil
		},
	}
}

// IsHandshakeRejected reports whether a handshake failed because its server has ssl_reject_handshake on, or no server was
// selected. crypto/tls has no typed error for this, so it matches on the message.
func IsHandshakeRejected(err error) bool {
	return err != nil && strings.Contains(err.Error(), "tls: no certificates configured")
}

// loadCertificateSet loads the server's certificates. It returns nil if the caller supplies them through WithCertificate,
// or if all are ordered on demand.
func loadCertificateSet(o *ServerOptions, files *FileLoader) (*certificateSet, error) {
	if o.DynamicCertificates || (o.OnDemand != nil && len(o.KeyPairs) == 0) {
		return nil, nil
	}
	if len(o.KeyPairs) == 0 {
		return nil, errors.New(`no "ssl_certificate" is defined`)
	}
	set := &certificateSet{managedCerts: files.ManagedCerts}
	for _, pair := range o.KeyPairs {
		slot, err := files.loadSlot(pair, o.PasswordFile)
		if err != nil {
			return nil, err
		}
		set.slots = append(set.slots, slot)
	}
	return set, nil
}

// setCertificates makes the server present the certificates in set, which may be nil. It must run after setClientVerify,
// because stapling looks for issuers among the trusted CAs.
func (s *Server) setCertificates(set *certificateSet, o *ServerOptions, files *FileLoader) (err error) {
	if set == nil {
		return nil
	}
	if o.Stapling.Client != nil {
		set.stapling, err = files.newStaplerFactory(o.Stapling, s.verifier.trustedCerts)
		if err != nil {
			return err
		}
	}
	for _, c := range set.current().bySlot {
		if c != nil {
			s.leafCerts = append(s.leafCerts, c.Leaf)
		}
	}
	s.config.GetCertificate = droppingClosedClients(set.getCertificate)
	return nil
}

// sortByPreference returns the certificates that may be served, cheapest signature first. As in
// OpenSSL, a certificate replaces an earlier one with the same key type.
func sortByPreference(list []*tls.Certificate) (order []*tls.Certificate) {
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
	if len(order) == 1 {
		return order[0]
	}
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
	protocols     VersionRange
	ciphers       CipherList
	curves        []tls.CurveID
	ignoredCurves []string
}

type tlsParamsKey struct{ protocols, ciphers, curves string }

// parseTLSParams parses the settings once for all servers that have the same. The result is read-only.
func (f *FileLoader) parseTLSParams(protocols []string, ciphers, defaultCiphers, curves string) (tlsParams, error) {
	key := tlsParamsKey{protocols: strings.Join(protocols, " "), ciphers: cmp.Or(ciphers, defaultCiphers), curves: curves}
	return memoize(&f.params, key, func() (p tlsParams, err error) {
		p.protocols, err = ParseProtocols(protocols)
		if err != nil {
			return p, err
		}
		p.ciphers, err = ParseCiphers(key.ciphers)
		if err != nil {
			return p, err
		}
		p.curves, p.ignoredCurves, err = ParseCurves(curves)
		return p, err
	})
}

func (p *tlsParams) config() *tls.Config {
	return &tls.Config{
		MinVersion:       p.protocols.Min,
		MaxVersion:       p.protocols.Max,
		CipherSuites:     p.ciphers.SuiteIDs,
		CurvePreferences: p.curves,
	}
}
