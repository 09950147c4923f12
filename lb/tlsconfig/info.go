package tlsconfig

import (
	"crypto/rand"
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"
)

// ConnInfo provides the $ssl_* variables of one connection. It keeps only the data they need, not the TLS connection state,
// and computes the client certificate values on first use. It is safe for concurrent use.
type ConnInfo struct {
	ClientVerification VerifyResult // $ssl_client_verify
	Hello              *ClientHello // the client's ClientHello; nil if it was not recorded
	ALPN               string       // the negotiated protocol

	tlsVersion uint16
	cipher     uint16
	curve      tls.CurveID
	resumed    bool
	serverName string
	clientCert *x509.Certificate

	certVarsOnce sync.Once
	certVars     *clientCertVars // nil until first use

	sessionOnce  sync.Once
	sessionIDHex string
}

// clientCertVars are the formatted values of the client certificate.
type clientCertVars struct {
	subject, subjectLegacy, issuer, issuerLegacy string
	altNames                                     string
	serial, fingerprint                          string // in hex; the fingerprint is SHA-1
	notBefore, notAfter                          string // such as "Nov  2 09:00:00 2026 GMT"
	pem                                          string
}

// NewConnInfo records a completed handshake and the result of client certificate verification.
func NewConnInfo(state *tls.ConnectionState, v VerifyResult) *ConnInfo {
	i := &ConnInfo{
		ClientVerification: v,
		tlsVersion:         state.Version,
		cipher:             state.CipherSuite,
		curve:              state.CurveID,
		resumed:            state.DidResume,
		serverName:         state.ServerName,
		ALPN:               state.NegotiatedProtocol,
	}
	if len(state.PeerCertificates) > 0 {
		i.clientCert = state.PeerCertificates[0]
	}
	return i
}

// Resumed reports whether the handshake resumed an earlier session.
func (i *ConnInfo) Resumed() bool { return i.resumed }

// VariableValue returns the value of $ssl_NAME and reports whether it is set.
func (i *ConnInfo) VariableValue(name string) (value string, ok bool) {
	var client *clientCertVars
	if strings.HasPrefix(name, "client_") {
		client = i.clientCertFields()
	}
	switch name {
	case "protocol":
		value = ProtocolName(i.tlsVersion)
	case "cipher":
		value = CipherName(i.cipher) // OpenSSL's name
	case "ciphers":
		value = i.Hello.Ciphers()
	case "curve":
		value = CurveName(i.curve)
	case "curves":
		value = i.Hello.Curves()
	case "server_cert_type":
		value = i.Hello.ServerKeyType()
	case "session_id":
		value = i.sessionID()
	case "session_reused":
		value = "."
		if i.resumed {
			value = "r"
		}
	case "server_name":
		value = i.serverName
	case "alpn_protocol":
		value = i.ALPN
	case "client_s_dn": // RFC 2253 format
		value = client.subject
	case "client_s_dn_legacy": // as "/C=DE/CN=name"
		value = client.subjectLegacy
	case "client_i_dn":
		value = client.issuer
	case "client_i_dn_legacy":
		value = client.issuerLegacy
	case "client_subject_alt_name": // as "DNS:a.example, IP Address:192.0.2.1"
		value = client.altNames
	case "client_serial":
		value = client.serial
	case "client_fingerprint":
		value = client.fingerprint
	case "client_v_start":
		value = client.notBefore
	case "client_v_end":
		value = client.notAfter
	case "client_v_remain":
		value = i.daysRemaining(time.Now())
	case "client_raw_cert":
		value = client.pem
	case "client_cert": // usable as a header value: continuation lines start with a tab
		value = strings.ReplaceAll(strings.TrimSuffix(client.pem, "\n"), "\n", "\n\t")
	case "client_escaped_cert": // percent-encoded except for unreserved characters
		value = strings.ReplaceAll(url.QueryEscape(client.pem), "+", "%20")
	}
	return value, value != ""
}

// ClientVerify returns $ssl_client_verify: "SUCCESS", "NONE" or "FAILED:reason".
func (i *ConnInfo) ClientVerify() string { return i.ClientVerification.String() }

// sessionID returns $ssl_session_id in hex. As with OpenSSL's ticket-based sessions, it is random for TLS 1.3, the
// client's session ID for a resumed TLS 1.2 session, and empty for a new TLS 1.2 session.
func (i *ConnInfo) sessionID() string {
	i.sessionOnce.Do(func() {
		switch {
		case i.tlsVersion >= tls.VersionTLS13:
			var id [32]byte
			_, _ = rand.Read(id[:]) // crypto/rand.Read never fails
			i.sessionIDHex = hex.EncodeToString(id[:])
		case i.resumed && i.Hello != nil:
			i.sessionIDHex = hex.EncodeToString(i.Hello.sessionID)
		}
	})
	return i.sessionIDHex
}

// daysRemaining returns $ssl_client_v_remain: the whole days until the certificate expires, or "0" if it has expired.
func (i *ConnInfo) daysRemaining(now time.Time) string {
	if i.clientCert == nil {
		return ""
	}
	return strconv.Itoa(max(0, int(i.clientCert.NotAfter.Sub(now)/(24*time.Hour))))
}

func (i *ConnInfo) clientCertFields() *clientCertVars {
	i.certVarsOnce.Do(func() {
		i.certVars = &clientCertVars{}
		if i.clientCert != nil {
			*i.certVars = newClientCertVars(i.clientCert)
		}
	})
	return i.certVars
}

func newClientCertVars(c *x509.Certificate) clientCertVars {
	digest := sha1.Sum(c.Raw) // not used for security; the variable is defined as SHA-1
	return clientCertVars{
		subject:       formatDNRFC2253(c.RawSubject),
		subjectLegacy: formatDNLegacy(c.RawSubject),
		issuer:        formatDNRFC2253(c.RawIssuer),
		issuerLegacy:  formatDNLegacy(c.RawIssuer),
		altNames:      formatAltNames(c),
		serial:        formatSerial(c),
		fingerprint:   hex.EncodeToString(digest[:]),
		notBefore:     formatTime(c.NotBefore),
		notAfter:      formatTime(c.NotAfter),
		pem:           string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})),
	}
}

// formatAltNames formats the subject alternative names as OpenSSL does, grouped by type.
func formatAltNames(c *x509.Certificate) string {
	var list []string
	for _, name := range c.DNSNames {
		list = append(list, "DNS:"+name)
	}
	for _, ip := range c.IPAddresses {
		list = append(list, "IP Address:"+ip.String())
	}
	for _, mail := range c.EmailAddresses {
		list = append(list, "email:"+mail)
	}
	for _, uri := range c.URIs {
		list = append(list, "URI:"+uri.String())
	}
	return strings.Join(list, ", ")
}

// formatSerial returns the serial number in hex with an even number of digits.
func formatSerial(c *x509.Certificate) string {
	b := c.SerialNumber.Bytes()
	if len(b) == 0 {
		return "00"
	}
	if c.SerialNumber.Sign() < 0 {
		return fmt.Sprintf("-%X", b)
	}
	return fmt.Sprintf("%X", b)
}

func formatTime(t time.Time) string { return t.UTC().Format("Jan _2 15:04:05 2006") + " GMT" }
