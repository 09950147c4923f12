package tlsconfig

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"time"
)

// VerifyMode is the value of ssl_verify_client.
type VerifyMode uint8

// The values of ssl_verify_client.
const (
	VerifyOff          VerifyMode = iota
	VerifyOn                      // a valid certificate is required
	VerifyOptional                // a certificate is optional but must be valid
	VerifyOptionalNoCA            // like optional, but the CA need not be trusted
)

// nginx's internal status codes for client certificate errors. Both are sent as 400.
const (
	StatusCertError = 495 // invalid certificate
	StatusNoCert    = 496 // required certificate is missing
)

// VerifyResult is the result of verifying a peer's certificate.
type VerifyResult struct {
	CertPresent bool // a certificate was sent
	ErrorCode   int  // OpenSSL's error code, or 0 if valid
	Reason      string
	// RejectStatus is 0 if requests may proceed, and otherwise StatusCertError or StatusNoCert.
	RejectStatus int
}

// String returns the value of $ssl_client_verify: "SUCCESS", "NONE" or "FAILED:reason".
func (v VerifyResult) String() string {
	switch {
	case !v.CertPresent:
		return "NONE"
	case v.ErrorCode == 0:
		return "SUCCESS"
	}
	return "FAILED:" + v.Reason
}

// Expired reports whether verification failed because a certificate has expired.
func (v VerifyResult) Expired() bool { return v.ErrorCode == codeExpired }

// Revoked reports whether a CRL or an OCSP response lists the certificate as revoked.
func (v VerifyResult) Revoked() bool {
	return v.ErrorCode == codeRevoked || v.ErrorCode == codeOCSPRevoked
}

// LogText returns nginx's log message for a failed verification, or "" if RejectStatus is 0.
func (v VerifyResult) LogText() string {
	switch v.RejectStatus {
	case StatusNoCert:
		return "client sent no required SSL certificate"
	case StatusCertError:
		if v.ErrorCode < 0 {
			return "client SSL certificate verify error: " + v.Reason
		}
		return fmt.Sprintf("client SSL certificate verify error: (%d:%s)", v.ErrorCode, v.Reason)
	}
	return ""
}

// VerifyClient verifies the client certificate after the handshake. It checks signatures, so callers should cache the result
// with the connection.
func (s *Server) VerifyClient(state *tls.ConnectionState) VerifyResult {
	if s.verifyMode == VerifyOff {
		return VerifyResult{}
	}
	if len(state.PeerCertificates) == 0 {
		v := VerifyResult{}
		if s.verifyMode == VerifyOn {
			v.RejectStatus = StatusNoCert
		}
		return v
	}
	v := VerifyResult{CertPresent: true}
	var chain []*x509.Certificate
	chain, v.ErrorCode = s.verifier.verifyChain(state.PeerCertificates, time.Now())
	if v.ErrorCode == 0 && s.ocspChecker != nil {
		v.ErrorCode = s.ocspChecker.check(chain)
	}
	v.Reason = verifyErrorText(v.ErrorCode)
	if v.ErrorCode != 0 && !(s.verifyMode == VerifyOptionalNoCA && isUntrustedCACode(v.ErrorCode)) {
		v.RejectStatus = StatusCertError
	}
	return v
}

// SameClientAuth reports whether both servers authenticate clients identically: the same mode, and the same CA and CRL
// contents.
func (s *Server) SameClientAuth(o *Server) bool {
	return s.verifyMode == o.verifyMode && (s.verifyMode == VerifyOff || s.SameCAs(o))
}

// SameCAs reports whether both servers reach the same verification result for any certificate, regardless of their
// modes.
func (s *Server) SameCAs(o *Server) bool {
	return s.verifier == o.verifier || (s.verifier != nil && o.verifier != nil && s.verifier.settingsHash == o.verifier.settingsHash)
}

func (s *Server) setClientVerify(o *ServerOptions, files *FileLoader) error {
	if o.ClientCAFile != "" {
		advertised, err := memoize(&files.advertisedCAs, o.ClientCAFile, func() (*x509.CertPool, error) { return files.LoadCertPool(o.ClientCAFile) })
		if err != nil {
			return err
		}
		s.config.ClientCAs = advertised // these CAs are only advertised to clients; VerifyClient checks the certificate, not crypto/tls
	}
	var err error
	s.verifier, err = files.newVerifier([]string{o.ClientCAFile, o.TrustedCAFile}, o.CRLFile, o.VerifyDepth, x509.ExtKeyUsageClientAuth)
	if o.OCSPCheck.Client != nil && err == nil {
		s.ocspChecker = &ocspChecker{OCSPCheckOptions: o.OCSPCheck, cache: map[[sha256.Size]byte]cachedOCSPStatus{}}
		s.verifier.settingsHash = sha256.Sum256(fmt.Append(s.verifier.settingsHash[:], o.OCSPCheck.LeafOnly, o.OCSPCheck.ResponderURL))
	}
	if o.ClientVerify != VerifyOff {
		s.config.ClientAuth = tls.RequestClientCert
	}
	return err
}
