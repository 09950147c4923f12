package cert

import (
	"crypto/rand"
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Info provides the $ssl_* variables of one connection. It keeps only the data they need, not the TLS connection state,
// and computes the client certificate values on first use. It is safe for concurrent use.
type Info struct {
	Verification Verification // $ssl_client_verify
	Hello        *Hello       // nil if not recorded
	ALPN         string       // the negotiated protocol

	version    uint16
	cipher     uint16
	curve      tls.CurveID
	resumed    bool
	serverName string
	leaf       *x509.Certificate

	clientOnce sync.Once
	client     *clientFields // nil until first use

	sessionOnce sync.Once
	session     string
}

// clientFields are the formatted values of the client certificate.
type clientFields struct {
	subject, subjectLegacy, issuer, issuerLegacy string
	altNames                                     string
	serial, fingerprint                          string // in hex; the fingerprint is SHA-1
	start, end                                   string // such as "Nov  2 09:00:00 2026 GMT"
	pem                                          string
}

// NewInfo records a completed handshake and the result of client certificate verification.
func NewInfo(state *tls.ConnectionState, v Verification) *Info {
	i := &Info{
		Verification: v,
		version:      state.Version,
		cipher:       state.CipherSuite,
		curve:        state.CurveID,
		resumed:      state.DidResume,
		serverName:   state.ServerName,
		ALPN:         state.NegotiatedProtocol,
	}
	if len(state.PeerCertificates) > 0 {
		i.leaf = state.PeerCertificates[0]
	}
	return i
}

// Resumed reports whether the handshake resumed an earlier session.
func (i *Info) Resumed() bool { return i.resumed }

// Value returns the value of $ssl_NAME and reports whether it is set.
func (i *Info) Value(name string) (value string, ok bool) {
	var client *clientFields
	if strings.HasPrefix(name, "client_") {
		client = i.clientCertFields()
	}
	switch name {
	case "protocol":
		value = ProtocolName(i.version)
	case "cipher":
		value = CipherName(i.cipher) // OpenSSL's name
	case "ciphers":
		value = i.Hello.Ciphers()
	case "curve":
		value = CurveName(i.curve)
	case "curves":
		value = i.Hello.Curves()
	case "server_cert_type":
		value = i.Hello.KeyType()
	case "session_id":
		value = i.sessionID()
	case "session_reused":
		if value = "."; i.resumed {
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
		value = client.start
	case "client_v_end":
		value = client.end
	case "client_v_remain":
		value = i.daysRemaining(time.Now())
	case "client_raw_cert":
		value = client.pem
	case "client_cert": // usable as a header value: continuation lines start with a tab
		value = strings.ReplaceAll(strings.TrimSuffix(client.pem, "\n"), "\n", "\n\t")
	case "client_escaped_cert": // percent-encoded except for unreserved characters
		value = percentEncode(client.pem)
	}
	return value, value != ""
}

// ClientVerify returns $ssl_client_verify: "SUCCESS", "NONE" or "FAILED:reason".
func (i *Info) ClientVerify() string { return i.Verification.String() }

// sessionID returns $ssl_session_id in hex. As with OpenSSL's ticket-based sessions, it is random for TLS 1.3, the
// client's session ID for a resumed TLS 1.2 session, and empty for a new TLS 1.2 session.
func (i *Info) sessionID() string {
	i.sessionOnce.Do(func() {
		switch {
		case i.version >= tls.VersionTLS13:
			var id [32]byte
			_, _ = rand.Read(id[:]) // never fails
			i.session = hex.EncodeToString(id[:])
		case i.resumed && i.Hello != nil:
			i.session = hex.EncodeToString(i.Hello.sessionID)
		}
	})
	return i.session
}

// daysRemaining returns $ssl_client_v_remain: the whole days until the certificate expires, or "0" if it has expired.
func (i *Info) daysRemaining(now time.Time) string {
	if i.leaf == nil {
		return ""
	}
	return strconv.Itoa(max(0, int(i.leaf.NotAfter.Sub(now)/(24*time.Hour))))
}

func (i *Info) clientCertFields() *clientFields {
	i.clientOnce.Do(func() {
		i.client = &clientFields{}
		if i.leaf != nil {
			*i.client = newClientFields(i.leaf)
		}
	})
	return i.client
}

func newClientFields(c *x509.Certificate) clientFields {
	digest := sha1.Sum(c.Raw) // not used for security; the variable is defined as SHA-1
	return clientFields{
		subject:       formatDNRFC2253(c.RawSubject),
		subjectLegacy: formatDNLegacy(c.RawSubject),
		issuer:        formatDNRFC2253(c.RawIssuer),
		issuerLegacy:  formatDNLegacy(c.RawIssuer),
		altNames:      altNames(c),
		serial:        formatSerial(c),
		fingerprint:   hex.EncodeToString(digest[:]),
		start:         formatTime(c.NotBefore),
		end:           formatTime(c.NotAfter),
		pem:           string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})),
	}
}

// altNames formats the subject alternative names as OpenSSL does, grouped by type.
func altNames(c *x509.Certificate) string {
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
	sign := ""
	if c.SerialNumber.Sign() < 0 {
		sign = "-"
	}
	return sign + fmt.Sprintf("%X", b)
}

func formatTime(t time.Time) string { return t.UTC().Format("Jan _2 15:04:05 2006") + " GMT" }

func percentEncode(s string) string {
	var b strings.Builder
	for _, c := range []byte(s) {
		if c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || strings.IndexByte("-._~", c) >= 0 {
			b.WriteByte(c)
			continue
		}
		fmt.Fprintf(&b, "%%%02X", c)
	}
	return b.String()
}
