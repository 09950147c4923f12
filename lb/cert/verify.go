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
	VerifyOn                      // a good certificate is required
	VerifyOptional                // none is fine, a bad one is not
	VerifyOptionalNoCA            // its chain may end at an authority that is not trusted
)

// The codes of nginx's internal statuses for client certificates; both are sent as 400.
const (
	StatusCertError  = 495 // a bad certificate
	StatusNoCert     = 496 // no certificate where one is required
	defaultMaxDepth  = 1
	reasonSuccessful = "SUCCESS"
)

// Verification is the judgement on a peer's certificate.
type Verification struct {
	Present bool // a certificate was sent
	Code    int  // OpenSSL's number of the reason, 0 if there is nothing wrong
	Reason  string
	// Status is 0 if requests may go on, StatusCertError or StatusNoCert otherwise.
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

// Expired tells whether a certificate was refused because its time is over, and Revoked because it was taken back.
func (v Verification) Expired() bool { return v.Code == codeExpired }

// Revoked reports whether a CRL or an OCSP response lists the certificate as revoked.
func (v Verification) Revoked() bool { return v.Code == codeRevoked || v.Code == codeStatusRevoked }

// LogText returns the words nginx logs about a connection whose Status is not 0, and "" for any other.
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

// Verify judges the client's certificate after the handshake. It costs signatures, so its result is to be kept with the connection.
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
	if chain, v.Code = s.verifier.judge(state.PeerCertificates, time.Now()); v.Code == 0 && s.checker != nil {
		v.Code = s.checker.check(chain)
	}
	v.Reason = reasonText(v.Code)
	if v.Code != 0 && !(s.mode == VerifyOptionalNoCA && untrustedOnly(v.Code)) {
		v.Status = StatusCertError
	}
	return v
}

// SameClients tells whether both servers judge clients alike, by the contents of their authorities and revocation lists.
func (s *Server) SameClients(o *Server) bool {
	return s.mode == o.mode && (s.mode == VerifyOff || s.SameAuthorities(o))
}

// SameAuthorities tells whether both servers come to the same verdict on a certificate, whatever follows from it.
func (s *Server) SameAuthorities(o *Server) bool {
	return s.verifier == o.verifier || s.verifier != nil && o.verifier != nil && s.verifier.rules == o.verifier.rules
}

func (s *Server) setClientVerify(o *ServerOptions, files *Files) error {
	if o.ClientCA != "" {
		advertised, err := files.loadAuthorities(o.ClientCA)
		if err != nil {
			return err
		}
		s.config.ClientCAs = x509.NewCertPool() // only advertised: crypto/tls does not verify
		for _, c := range advertised {
			s.config.ClientCAs.AddCert(c)
		}
	}
	depth := defaultMaxDepth
	if o.VerifyDepthSet {
		depth = o.VerifyDepth
	}
	var err error
	s.verifier, err = files.newVerifier([]string{o.ClientCA, o.TrustedCA}, o.CRL, depth, x509.ExtKeyUsageClientAuth)
	if o.Checking.By != nil && err == nil {
		s.checker = &checker{Checking: o.Checking, known: map[[sha256.Size]byte]knownStatus{}}
		s.verifier.rules = sha256.Sum256(fmt.Append(s.verifier.rules[:], o.Checking.LeafOnly, o.Checking.Responder))
	}
	if o.ClientVerify != VerifyOff {
		s.config.ClientAuth = tls.RequestClientCert
	}
	return err
}
