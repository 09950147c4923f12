package cert

import (
	"crypto/tls"
	"fmt"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/preread"
)

// Hello holds the ParseClientHello data needed for $ssl_ciphers, $ssl_curves and $ssl_session_id. It does not change after
// the handshake.
type Hello struct {
	ciphers    []uint16
	curves     []tls.CurveID
	sessionID  []byte
	serverCert *tls.Certificate // the certificate that the server presented
}

// HelloPrefixLen is the number of initial connection bytes that contain the ParseClientHello's session ID.
const HelloPrefixLen = preread.SessionIDPrefixLen

// NewHello records a ParseClientHello without its session ID, which crypto/tls does not expose. See WithSession.
func NewHello(hello *tls.ClientHelloInfo) *Hello {
	return &Hello{ciphers: hello.CipherSuites, curves: hello.SupportedCurves}
}

// WithSession returns a copy of h with the session ID parsed from the connection's first bytes. HelloPrefixLen bytes
// are enough.
func (h *Hello) WithSession(prefix []byte) *Hello {
	clone := *h
	clone.sessionID = preread.SessionID(prefix)
	return &clone
}

// Ciphers returns $ssl_ciphers: the cipher suites that the client offered, in its order, with unknown ones in hex.
func (h *Hello) Ciphers() string {
	if h == nil {
		return ""
	}
	names := make([]string, len(h.ciphers))
	for i, id := range h.ciphers {
		if names[i] = offeredCipherName(id); names[i] == "" {
			names[i] = hexName(id)
		}
	}
	return strings.Join(names, ":")
}

// SetServerCertificate records the certificate that the server presents.
func (h *Hello) SetServerCertificate(c *tls.Certificate) {
	if h != nil {
		h.serverCert = c
	}
}

// KeyType returns $ssl_server_cert_type: the key algorithm of the server's certificate.
func (h *Hello) KeyType() string {
	if h == nil || h.serverCert == nil || h.serverCert.Leaf == nil {
		return ""
	}
	return ascii.ToUpper(h.serverCert.Leaf.PublicKeyAlgorithm.String())
}

// Curves returns $ssl_curves: the key exchange groups that the client offered.
func (h *Hello) Curves() string {
	if h == nil {
		return ""
	}
	names := make([]string, len(h.curves))
	for i, id := range h.curves {
		names[i] = CurveName(id)
	}
	return strings.Join(names, ":")
}

func hexName(id uint16) string { return fmt.Sprintf("0x%04x", id) }

// offeredCipherName returns OpenSSL's name for a cipher suite, whether or not weir supports it. It returns "" for
// suites that stock OpenSSL does not name or that no common client offers.
func offeredCipherName(id uint16) string {
	for _, s := range cipherSuites() {
		if s.id == id {
			return s.name
		}
	}
	switch id {
	case tls.TLS_AES_128_GCM_SHA256, tls.TLS_AES_256_GCM_SHA384, tls.TLS_CHACHA20_POLY1305_SHA256:
		return CipherName(id)
	case 0x1304:
		return "TLS_AES_128_CCM_SHA256"
	case 0x1305:
		return "TLS_AES_128_CCM_8_SHA256"
	case 0x00ff:
		return "TLS_EMPTY_RENEGOTIATION_INFO_SCSV"
	case 0x5600:
		return "TLS_FALLBACK_SCSV"
	case 0x0033:
		return "DHE-RSA-AES128-SHA"
	case 0x0039:
		return "DHE-RSA-AES256-SHA"
	case 0x003d:
		return "AES256-SHA256"
	case 0x0067:
		return "DHE-RSA-AES128-SHA256"
	case 0x006b:
		return "DHE-RSA-AES256-SHA256"
	case 0x009e:
		return "DHE-RSA-AES128-GCM-SHA256"
	case 0x009f:
		return "DHE-RSA-AES256-GCM-SHA384"
	case 0xc024:
		return "ECDHE-ECDSA-AES256-SHA384"
	case 0xc028:
		return "ECDHE-RSA-AES256-SHA384"
	case 0xccaa:
		return "DHE-RSA-CHACHA20-POLY1305"
	}
	return ""
}
