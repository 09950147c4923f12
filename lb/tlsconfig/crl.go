package tlsconfig

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"time"
)

// crlSet holds the certificate revocation lists of an ssl_crl file. As in nginx, every certificate in a chain,
// including CAs, must be covered by a CRL from its issuer.
type crlSet struct {
	lists []*revocationList
}

type revocationList struct {
	list           *x509.RevocationList
	revokedSerials map[string]bool // keyed by serial number bytes
}

func parseCRLs(text []byte) (*crlSet, error) {
	r := &crlSet{}
	found, err := decodePEMBlocks(text)
	if err != nil {
		return nil, err
	}
	for _, block := range found {
		if block.Type != "X509 CRL" {
			continue // skip other PEM blocks; the file may also hold certificates
		}
		list, err := parseRevocationList(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("parse certificate revocation list %d: %w", len(r.lists)+1, err)
		}
		l := &revocationList{list: list, revokedSerials: make(map[string]bool, len(list.RevokedCertificateEntries))}
		for _, e := range list.RevokedCertificateEntries {
			if e.ReasonCode != 8 { // reason 8 is removeFromCRL, which delta CRLs use to lift a revocation
				l.revokedSerials[string(e.SerialNumber.Bytes())] = true
			}
		}
		r.lists = append(r.lists, l)
	}
	if len(r.lists) == 0 {
		return nil, errors.New(reasonNoCertInFile + wrongContentHint("revocation list", text, found))
	}
	return r, nil
}

// parseRevocationList parses a CRL, including version 1, which crypto/x509 rejects. A version 1 CRL has no version
// field (RFC 5280, 5.1), so one is inserted for parsing, and the original bytes are restored for the signature check.
func parseRevocationList(der []byte) (*x509.RevocationList, error) {
	var signed struct{ List, Algorithm, Signature asn1.RawValue }
	if rest, err := asn1.Unmarshal(der, &signed); err != nil || len(rest) > 0 || bytes.HasPrefix(signed.List.Bytes, []byte{asn1.TagInteger}) {
		return x509.ParseRevocationList(der)
	}
	originalTBS := signed.List.FullBytes
	signed.List = asn1.RawValue{Tag: asn1.TagSequence, IsCompound: true, Bytes: append([]byte{asn1.TagInteger, 1, 1}, signed.List.Bytes...)}
	versioned, err := asn1.Marshal(signed)
	if err != nil {
		return nil, err
	}
	list, err := x509.ParseRevocationList(versioned)
	if err == nil {
		list.RawTBSRevocationList = originalTBS
	}
	return list, err
}

// checkChain checks each certificate of a verified chain (leaf first) for revocation, and returns the OpenSSL code of
// the last error, or 0.
func (r *crlSet) checkChain(chain []*x509.Certificate, now time.Time) int {
	code := 0
	for i := range chain {
		issuer := chain[min(i+1, len(chain)-1)]
		code = cmp.Or(r.checkCertificate(chain[i], issuer, now), code)
	}
	return code
}

// checkCertificate checks c against its issuer's newest CRL.
func (r *crlSet) checkCertificate(c, issuer *x509.Certificate, now time.Time) int {
	var newest *revocationList
	for _, l := range r.lists {
		if bytes.Equal(l.list.RawIssuer, c.RawIssuer) && (newest == nil || l.list.ThisUpdate.After(newest.list.ThisUpdate)) {
			newest = l
		}
	}
	switch {
	case newest == nil:
		return codeNoCRL
	case newest.list.CheckSignatureFrom(issuer) != nil:
		return codeBadCRLSignature
	case newest.revokedSerials[string(c.SerialNumber.Bytes())]:
		return codeRevoked
	case now.Before(newest.list.ThisUpdate):
		return codeCRLNotYetValid
	case !newest.list.NextUpdate.IsZero() && now.After(newest.list.NextUpdate):
		return codeCRLExpired
	}
	return 0
}
