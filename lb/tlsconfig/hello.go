package tlsconfig

import (
	"crypto/tls"
	"fmt"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/preread"
)

// ClientHello holds the ClientHello data needed for $ssl_ciphers, $ssl_curves and $ssl_session_id. It does not change after
// the handshake.
type ClientHello struct {
	ciphers    []uint16
	curves     []tls.CurveID
	sessionID  []byte
	serverCert *tls.Certificate // the certificate that the server presented
}

// HelloPrefixLen is the number of initial connection bytes that contain the ClientHello's session ID.
const HelloPrefixLen = preread.SessionIDPeekLen

// NewClientHello records a ClientHello without its session ID, which crypto/tls does not expose. See WithSessionID.
func NewClientHello(hello *tls.ClientHelloInfo) *ClientHello {
	return &ClientHello{ciphers: hello.CipherSuites, curves: hello.SupportedCurves}
}

// WithSessionID returns a copy of h with the session ID parsed from the connection's first bytes. HelloPrefixLen bytes
// are enough.
func (h *ClientHello) WithSessionID(prefix []byte) *ClientHello {
	clone := *h
	clone.sessionID = preread.SessionID(prefix)
	return &clone
}

// Ciphers returns $ssl_ciphers: the cipher suites that the client offered, in its order, with unknown ones in hex.
func (h *ClientHello) Ciphers() string {
	if h == nil {
		return ""
	}
	names := make([]string, len(h.ciphers))
	for i, id := range h.ciphers {
		names[i] = offeredCipherName(id)
		if names[i] == "" {
			names[i] = formatHexID(id)
		}
	}
	return strings.Join(names, ":")
}

// SetServerCertificate records the certificate that the server presents.
func (h *ClientHello) SetServerCertificate(c *tls.Certificate) {
	if h != nil {
		h.serverCert = c
	}
}

// ServerKeyType returns $ssl_server_cert_type: the key algorithm of the server's certificate.
func (h *ClientHello) ServerKeyType() string {
	if h == nil || h.serverCert == nil || h.serverCert.Leaf == nil {
		return ""
	}
	return ascii.ToUpper(h.serverCert.Leaf.PublicKeyAlgorithm.String())
}

// Curves returns $ssl_curves: the key exchange groups that the client offered.
func (h *ClientHello) Curves() string {
	if h == nil {
		return ""
	}
	names := make([]string, len(h.curves))
	for i, id := range h.curves {
		names[i] = CurveName(id)
	}
	return strings.Join(names, ":")
}

func formatHexID(id uint16) string { return fmt.Sprintf("0x%04x", id) }

// offeredCipherName returns OpenSSL's name for a cipher suite, whether or not weir supports it. It returns "" for
// suites that stock OpenSSL does not name or that no common client offers.
func offeredCipherName(id uint16) string {
	for _, s := range cipherSuites() {
		if s.id == id {
			return s.name
		}
	}
	return extraCipherNames[id]
}

var extraCipherNames = map[uint16]string{
	0x1301: "TLS_AES_128_GCM_SHA256",
	0x1302: "TLS_AES_256_GCM_SHA384",
	0x1303: "TLS_CHACHA20_POLY1305_SHA256",
	0x1304: "TLS_AES_128_CCM_SHA256",
	0x1305: "TLS_AES_128_CCM_8_SHA256",
	0x00ff: "TLS_EMPTY_RENEGOTIATION_INFO_SCSV",
	0x5600: "TLS_FALLBACK_SCSV",
	0x0033: "DHE-RSA-AES128-SHA",
	0x0039: "DHE-RSA-AES256-SHA",
	0x003d: "AES256-SHA256",
	0x0067: "DHE-RSA-AES128-SHA256",
	0x006b: "DHE-RSA-AES256-SHA256",
	0x009e: "DHE-RSA-AES128-GCM-SHA256",
	0x009f: "DHE-RSA-AES256-GCM-SHA384",
	0xc024: "ECDHE-ECDSA-AES256-SHA384",
	0xc028: "ECDHE-RSA-AES256-SHA384",
	0xccaa: "DHE-RSA-CHACHA20-POLY1305",
}
