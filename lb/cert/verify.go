package cert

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
	StatusCertError    = 495 // invalid certificate
	StatusNoCert       = 496 // required certificate is missing
	defaultVerifyDepth = 1
	reasonSuccessful   = "SUCCESS"
)

// Verification is the result of verifying a peer's certificate.
type Verification struct {
	Present bool // a certificate was sent
	Code    int  // OpenSSL's error code, or 0 if valid
	Reason  string
	// Status is 0 if requests may proceed, and otherwise StatusCertError or StatusNoCert.
	Status int
}

// String returns the value of $ssl_client_verify: "SUCCESS", "NONE" or "FAILED:reason".
func (v Verification) String() string {
	switch {
	case !v.Present:
		return "NONE"
	case v.Code == 0:
		return reasonSuccessful
	}
	return "FAILED:" + v.Reason
}

// Expired reports whether verification failed because a certificate has expired.
func (v Verification) Expired() bool { return v.Code == codeExpired }

// Revoked reports whether a CRL or an OCSP response lists the certificate as revoked.
func (v Verification) Revoked() bool { return v.Code == codeRevoked || v.Code == codeOCSPRevoked }

// LogText returns nginx's log message for a failed verification, or "" if Status is 0.
func (v Verification) LogText() string {
	switch v.Status {
	case StatusNoCert:
		return "client sent no required SSL certificate"
	case StatusCertError:
		if v.Code < 0 {
			return "client SSL certificate verify error: " + v.Reason
		}
		return fmt.Sprintf("client SSL certificate verify error: (%d:%s)", v.Code, v.Reason)
	}
	return ""
}

// Verify verifies the client certificate after the handshake. It checks signatures, so callers should cache the result
// with the connection.
func (s *Server) Verify(state *tls.ConnectionState) Verification {
	if s.mode == VerifyOff {
		return Verification{}
	}
	if len(state.PeerCertificates) == 0 {
		v := Verification{}
		if s.mode == VerifyOn {
			v.Status = StatusNoCert
		}
		return v
	}
	v := Verification{Present: true}
	var chain []*x509.Certificate
	if chain, v.Code = s.verifier.verifyChain(state.PeerCertificates, time.Now()); v.Code == 0 && s.ocspChecker != nil {
		v.Code = s.ocspChecker.check(chain)
	}
	v.Reason = reasonText(v.Code)
	if v.Code != 0 && !(s.mode == VerifyOptionalNoCA && isUntrustedCACode(v.Code)) {
		v.Status = StatusCertError
	}
	return v
}

// SameClientAuth reports whether both servers authenticate clients identically: the same mode, and the same CA and CRL
// contents.
func (s *Server) SameClientAuth(o *Server) bool {
	return s.mode == o.mode && (s.mode == VerifyOff || s.SameCAs(o))
}

// SameCAs reports whether both servers reach the same verification result for any certificate, regardless of their
// modes.
func (s *Server) SameCAs(o *Server) bool {
	return s.verifier == o.verifier || s.verifier != nil && o.verifier != nil && s.verifier.policyHash == o.verifier.policyHash
}

func (s *Server) setClientVerify(o *ServerOptions, files *Files) error {
	if o.ClientCA != "" {
		advertised, err := files.loadCAs(o.ClientCA)
		if err != nil {
			return err
		}
		s.config.ClientCAs = x509.NewCertPool() // only advertised: crypto/tls does not verify
		for _, c := range advertised {
			s.config.ClientCAs.AddCert(c)
		}
	}
	depth := defaultVerifyDepth
	if o.VerifyDepthSet {
		depth = o.VerifyDepth
	}
	var err error
	s.verifier, err = files.newVerifier([]string{o.ClientCA, o.TrustedCA}, o.CRL, depth, x509.ExtKeyUsageClientAuth)
	if o.OCSPCheck.Client != nil && err == nil {
		s.ocspChecker = &ocspChecker{OCSPCheckOptions: o.OCSPCheck, cache: map[[sha256.Size]byte]cachedStatus{}}
		s.verifier.policyHash = sha256.Sum256(fmt.Append(s.verifier.policyHash[:], o.OCSPCheck.LeafOnly, o.OCSPCheck.Responder))
	}
	if o.ClientVerify != VerifyOff {
		s.config.ClientAuth = tls.RequestClientCert
	}
	return err
}
