package tlsconfig

import (
	"crypto"
	"crypto/x509"
	"encoding/asn1"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ocsp"
)

// goodResponse returns a "good" status for leaf under the given issuer, signed by key, with the enclosed certificates.
func goodResponse(t testing.TB, leaf, issuer, signer *x509.Certificate, key crypto.Signer, hash crypto.Hash, enclosed ...*x509.Certificate) []byte {
	t.Helper()
	der, err := ocsp.CreateResponse(issuer, signer, ocsp.Response{
		SerialNumber: leaf.SerialNumber, ThisUpdate: time.Now().Add(-time.Hour), NextUpdate: time.Now().Add(time.Hour), IssuerHash: hash,
	}, key)
	if err != nil {
		t.Fatal(err)
	}
	d, err := decodeOCSP(der)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range enclosed {
		d.basicResponse.Certificates = append(d.basicResponse.Certificates, asn1.RawValue{FullBytes: c.Raw})
	}
	d.envelope.Body.Basic, err = asn1.Marshal(d.basicResponse)
	if err != nil {
		t.Fatal(err)
	}
	der, err = asn1.Marshal(d.envelope)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

func TestOCSPSigners(t *testing.T) {
	t.Parallel()
	root := newTestCA(t, "root")
	ca := root.newIntermediate("ca")
	sibling := root.newIntermediate("sibling")
	leaf, leafKey := ca.issue(leafOptions{name: "client"})
	signing := []x509.ExtKeyUsage{x509.ExtKeyUsageOCSPSigning}
	byDelegate := func(from *testCA, o leafOptions, before ...*x509.Certificate) []byte {
		o.name = "responder"
		c, key := from.issue(o)
		return goodResponse(t, leaf, ca.cert, c, key, crypto.SHA1, append(before, c)...)
	}
	for name, c := range map[string]struct {
		der  []byte
		want string // part of the error; "" if the response is accepted
	}{
		"issuer":                           {goodResponse(t, leaf, ca.cert, ca.cert, ca.key, crypto.SHA1), ""},
		"issuer, SHA-256":                  {goodResponse(t, leaf, ca.cert, ca.cert, ca.key, crypto.SHA256), ""},
		"issuer encloses its certificate":  {goodResponse(t, leaf, ca.cert, ca.cert, ca.key, crypto.SHA1, ca.cert), ""},
		"delegate":                         {byDelegate(ca, leafOptions{usage: signing}), ""},
		"delegate after the chain":         {byDelegate(ca, leafOptions{usage: signing}, root.cert, ca.cert), ""},
		"the certificate itself":           {goodResponse(t, leaf, ca.cert, leaf, leafKey, crypto.SHA1, leaf), "OCSPSigning"},
		"delegate for any usage":           {byDelegate(ca, leafOptions{usage: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}), "OCSPSigning"},
		"expired delegate":                 {byDelegate(ca, leafOptions{usage: signing, end: time.Now().Add(-time.Minute)}), "only valid"},
		"delegate not yet valid":           {byDelegate(ca, leafOptions{usage: signing, start: time.Now().Add(time.Hour)}), "only valid"},
		"delegate of another CA":           {byDelegate(sibling, leafOptions{usage: signing}), "not issued by"},
		"delegate of a CA of equal name":   {byDelegate(newTestCA(t, "ca"), leafOptions{usage: signing}), "not issued by"},
		"another CA":                       {goodResponse(t, leaf, ca.cert, sibling.cert, sibling.key, crypto.SHA1), "bad OCSP signature"},
		"same serial under another issuer": {goodResponse(t, leaf, sibling.cert, ca.cert, ca.key, crypto.SHA1), "different issuer"},
	} {
		response, err := verifyOCSP(c.der, leaf, ca.cert)
		switch {
		case c.want == "" && (err != nil || response.Status != ocsp.Good):
			t.Errorf("%s: refused: %v", name, err)
		case c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)):
			t.Errorf("%s: error %v, want %q", name, err, c.want)
		}
	}
}

func TestOCSPRevocationCountsAsRevoked(t *testing.T) {
	t.Parallel()
	for code, want := range map[int]bool{codeRevoked: true, codeOCSPRevoked: true, codeOCSPUnknown: false, 0: false} {
		if got := (VerifyResult{CertPresent: true, ErrorCode: code}).Revoked(); got != want {
			t.Errorf("code %d: revoked is %v", code, got)
		}
	}
}

// FuzzDecodeOCSP checks that no input crashes the decoder, or is accepted for a CA that has signed nothing.
func FuzzDecodeOCSP(f *testing.F) {
	ca := newTestCA(f, "ca")
	other := newTestCA(f, "ca")
	leaf, _ := ca.issue(leafOptions{name: "client"})
	f.Add(goodResponse(f, leaf, ca.cert, other.cert, other.key, crypto.SHA1, other.cert))
	f.Add(ocsp.TryLaterErrorResponse)
	f.Fuzz(func(t *testing.T, der []byte) {
		if _, err := verifyOCSP(der, leaf, ca.cert); err == nil {
			t.Errorf("%x is accepted", der)
		}
	})
}
