package tlsconfig

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"

	"golang.org/x/crypto/ocsp"
)

// golang.org/x/crypto/ocsp omits two checks: it assumes that the first certificate in a response is the signer without
// checking that it may sign responses, and it matches a status by serial number alone. This file decodes the parts of a
// response (RFC 6960, 4.2.1) needed to make those checks.

type ocspEnvelope struct {
	Status asn1.Enumerated
	Body   struct {
		Type  asn1.ObjectIdentifier
		Basic []byte
	} `asn1:"explicit,tag:0,optional"`
}

type basicOCSPResponse struct {
	Data, Algorithm, Signature asn1.RawValue
	Certificates               []asn1.RawValue `asn1:"explicit,tag:0,optional"`
}

type ocspResponseData struct {
	Version               int `asn1:"optional,default:0,explicit,tag:0"`
	Responder, ProducedAt asn1.RawValue
	Statuses              []struct{ ID ocspCertID }
}

type ocspCertID struct {
	Hash                          pkix.AlgorithmIdentifier
	IssuerNameHash, IssuerKeyHash []byte
	Serial                        *big.Int
}

// decodedOCSPResponse is a successful response whose signature has not been verified.
type decodedOCSPResponse struct {
	envelope      ocspEnvelope
	basicResponse basicOCSPResponse
	responseData  ocspResponseData
}

func decodeOCSP(der []byte) (*decodedOCSPResponse, error) {
	d := &decodedOCSPResponse{}
	if _, err := asn1.Unmarshal(der, &d.envelope); err != nil {
		return nil, err
	}
	if status := ocsp.ResponseStatus(d.envelope.Status); status != ocsp.Success {
		return nil, ocsp.ResponseError{Status: status}
	}
	if _, err := asn1.Unmarshal(d.envelope.Body.Basic, &d.basicResponse); err != nil {
		return nil, err
	}
	if _, err := asn1.Unmarshal(d.basicResponse.Data.FullBytes, &d.responseData); err != nil {
		return nil, err
	}
	return d, nil
}

// statusOf returns the status for c's serial number. It strips the response's embedded certificates first, so that
// package ocsp only parses it and checks no signature.
func (d *decodedOCSPResponse) statusOf(c *x509.Certificate) (*ocsp.Response, error) {
	envelope := d.envelope
	basic := d.basicResponse
	basic.Certificates = nil
	var err error
	envelope.Body.Basic, err = asn1.Marshal(basic)
	if err != nil {
		return nil, err
	}
	der, err := asn1.Marshal(envelope)
	if err != nil {
		return nil, err
	}
	return ocsp.ParseResponseForCert(der, c, nil)
}

// verifyOCSP returns the status of c if the response is about c, is current, and is signed by c's issuer or its delegated responder.
func verifyOCSP(der []byte, c, issuer *x509.Certificate) (*ocsp.Response, error) {
	d, err := decodeOCSP(der)
	if err != nil {
		return nil, err
	}
	response, err := d.statusOf(c)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	if err := d.checkSigner(response, issuer, now); err != nil {
		return nil, err
	}
	if err := d.checkIssuer(response, c, issuer); err != nil {
		return nil, err
	}
	if response.ThisUpdate.After(now.Add(maxClockSkew)) ||
		(!response.NextUpdate.IsZero() && response.NextUpdate.Before(now.Add(-maxClockSkew))) {
		return nil, fmt.Errorf("OCSP response is outside its validity period, from %s to %s", formatTime(response.ThisUpdate), formatTime(response.NextUpdate))
	}
	return response, nil
}

// checkSigner applies RFC 6960, 4.2.2.2: the signer is the issuer, or has a valid certificate from it for OCSP signing.
func (d *decodedOCSPResponse) checkSigner(response *ocsp.Response, issuer *x509.Certificate, now time.Time) error {
	err := response.CheckSignatureFrom(issuer)
	if err == nil {
		return nil
	}
	err = fmt.Errorf("bad OCSP signature: %w", err)
	for _, raw := range d.basicResponse.Certificates {
		signer, parseErr := x509.ParseCertificate(raw.FullBytes)
		switch {
		case parseErr != nil || response.CheckSignatureFrom(signer) != nil:
		case !bytes.Equal(signer.RawIssuer, issuer.RawSubject) ||
			issuer.CheckSignature(signer.SignatureAlgorithm, signer.RawTBSCertificate, signer.Signature) != nil:
			err = fmt.Errorf("the OCSP signer %q was not issued by %q", signer.Subject, issuer.Subject)
		case !slices.Contains(signer.ExtKeyUsage, x509.ExtKeyUsageOCSPSigning):
			err = fmt.Errorf("the OCSP signer %q lacks the extended key usage OCSPSigning", signer.Subject)
		case now.Before(signer.NotBefore) || now.After(signer.NotAfter):
			err = fmt.Errorf("the OCSP signer %q is only valid from %s to %s", signer.Subject, formatTime(signer.NotBefore), formatTime(signer.NotAfter))
		default:
			return nil
		}
	}
	return err
}

// checkIssuer verifies that the status names c's issuer: serial numbers are unique only per issuer.
func (d *decodedOCSPResponse) checkIssuer(response *ocsp.Response, c, issuer *x509.Certificate) error {
	der, err := ocsp.CreateRequest(c, issuer, &ocsp.RequestOptions{Hash: response.IssuerHash})
	if err != nil {
		return err
	}
	want, err := ocsp.ParseRequest(der)
	if err != nil {
		return err
	}
	for _, s := range d.responseData.Statuses {
		if s.ID.Serial.Cmp(c.SerialNumber) != 0 {
			continue
		}
		if bytes.Equal(s.ID.IssuerNameHash, want.IssuerNameHash) && bytes.Equal(s.ID.IssuerKeyHash, want.IssuerKeyHash) {
			return nil
		}
		break // only the first status with this serial number counts, because statusOf returned that one
	}
	return errors.New("OCSP response is for a certificate from a different issuer")
}
