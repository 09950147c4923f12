package cert

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"
)

// verifier verifies certificate chains as OpenSSL does and returns OpenSSL's error codes.
type verifier struct {
	// trusted holds the certificates of the CA files. As in OpenSSL, a chain must end at a self-signed one, and every
	// certificate above a trusted one must be trusted too.
	trusted       []*x509.Certificate
	roots         *x509.CertPool // the self-signed ones
	intermediates *x509.CertPool // the others
	crls          *crlSet        // nil disables revocation checks
	depth         int            // maximum number of intermediates between the leaf and the trusted CA
	usage         x509.ExtKeyUsage
	policyHash    [sha256.Size]byte // digest of all settings that affect verification
}

// newVerifier loads the trusted CA files and the CRL file. Empty names are skipped.
func (f *Files) newVerifier(caFiles []string, crl string, depth int, usage x509.ExtKeyUsage) (*verifier, error) {
	v := &verifier{roots: x509.NewCertPool(), intermediates: x509.NewCertPool(), depth: depth, usage: usage}
	digest := sha256.New()
	fmt.Fprintln(digest, depth)
	for _, file := range caFiles {
		if file == "" {
			continue
		}
		list, err := f.loadCAs(file)
		if err != nil {
			return nil, err
		}
		v.trusted = append(v.trusted, list...)
		for _, c := range list {
			if isSelfIssued(c) {
				v.roots.AddCert(c)
			} else {
				v.intermediates.AddCert(c)
			}
			digest.Write(c.Raw)
		}
	}
	if crl != "" {
		var err error
		if v.crls, err = f.loadCRLs(crl); err != nil {
			return nil, err
		}
		for _, l := range v.crls.lists {
			digest.Write(l.list.Raw)
		}
	}
	digest.Sum(v.policyHash[:0])
	return v, nil
}

// loadCAs reads a file of trusted CA certificates.
func (f *Files) loadCAs(file string) ([]*x509.Certificate, error) {
	return memoize(&f.cas, file, func() ([]*x509.Certificate, error) {
		fail := func(reason string) ([]*x509.Certificate, error) {
			return nil, &FileError{file, opensslError(fmt.Sprintf("SSL_CTX_load_verify_locations(%q)", displayName(file)), reason)}
		}
		text, err := f.readPEM(file)
		if err != nil {
			return fail(readErrorReason(err))
		}
		found, err := decodePEMBlocks(text)
		if err != nil {
			return fail(err.Error())
		}
		var list []*x509.Certificate
		for i, der := range certificatesOf(found) {
			var c *x509.Certificate
			if c, err = x509.ParseCertificate(der); err == nil {
				list = append(list, c)
				continue
			}
			if _, whole := parseDERSequence(der); !whole {
				return fail(fmt.Sprintf("certificate %d is damaged", i+1))
			}
			f.warn("certificate %d of %q cannot be read and is left out of the trusted ones: %v", i+1, displayName(file), err)
		}
		switch {
		case len(list) > 0:
			if now := time.Now(); !slices.ContainsFunc(list, func(c *x509.Certificate) bool { return now.Before(c.NotAfter) }) {
				f.warn("all trusted certificates of %q have expired: what they have signed is refused", displayName(file))
			}
			return list, nil
		case err != nil:
			return fail(err.Error())
		}
		return fail(noCertInFile + wrongContentHint("certificate", text, found))
	})
}

// loadCRLs reads an ssl_crl file.
func (f *Files) loadCRLs(file string) (*crlSet, error) {
	return memoize(&f.crls, file, func() (*crlSet, error) {
		fail := func(reason string) (*crlSet, error) {
			return nil, &FileError{file, opensslError(fmt.Sprintf("X509_LOOKUP_load_file(%q)", file), reason)}
		}
		text, err := f.Read(file)
		if err != nil {
			return fail(readErrorReason(err))
		}
		list, err := parseCRLs(text)
		if err != nil {
			return fail(err.Error())
		}
		for i, l := range list.lists {
			if end := l.list.NextUpdate; !end.IsZero() && time.Now().After(end) {
				f.warn("revocation list %d of %q has expired: it was valid until %s, and certificates of its issuer are refused", i+1, file, formatTime(end))
			}
		}
		return list, nil
	})
}

// check returns the code of the last error that OpenSSL would find in a chain, or 0. OpenSSL's order is: chain
// building, purpose and length, revocation, then signatures and dates.
func (v *verifier) check(peerCerts []*x509.Certificate, now time.Time) int {
	_, code := v.verifyChain(peerCerts, now)
	return code
}

// verifyChain is like check but also returns the chain, if one could be built.
func (v *verifier) verifyChain(peerCerts []*x509.Certificate, now time.Time) ([]*x509.Certificate, int) {
	leaf := peerCerts[0]
	options := x509.VerifyOptions{
		Roots:         v.roots,
		Intermediates: v.intermediates.Clone(),
		CurrentTime:   clampToValidity(leaf, now), // dates are checked last
		KeyUsages:     []x509.ExtKeyUsage{v.usage},
	}
	for _, c := range peerCerts[1:] {
		options.Intermediates.AddCert(c)
	}
	chains, err := leaf.Verify(options)
	if chains = slices.DeleteFunc(chains, v.hasUntrustedAboveTrusted); err != nil || len(chains) == 0 {
		code := v.chainErrorCode(peerCerts, err)
		if d := validityErrorCode(leaf, now); d != 0 {
			return nil, d
		}
		return nil, code
	}
	chain := shortestChain(chains)
	code := 0
	if len(chain) > v.depth+2 {
		code = v.untrustedErrorCode(peerCerts) // the CA is beyond the depth limit, so OpenSSL would not find it
	}
	if v.crls != nil {
		if c := v.crls.check(chain, now); c != 0 {
			code = c
		}
	}
	for i := len(chain) - 1; i >= 0; i-- {
		if d := validityErrorCode(chain[i], now); d != 0 {
			code = d
		}
	}
	return chain, code
}

// hasUntrustedAboveTrusted reports whether a chain continues from a trusted issuer to one that only the peer sent.
func (v *verifier) hasUntrustedAboveTrusted(chain []*x509.Certificate) bool {
	isTrusted := func(c *x509.Certificate) bool { return slices.ContainsFunc(v.trusted, c.Equal) }
	issuers := chain[1:]
	first := slices.IndexFunc(issuers, isTrusted)
	return first >= 0 && !isTrusted(issuers[min(first+1, len(issuers)-1)])
}

func shortestChain(chains [][]*x509.Certificate) []*x509.Certificate {
	best := chains[0]
	for _, c := range chains[1:] {
		if len(c) < len(best) {
			best = c
		}
	}
	return best
}

// clampToValidity returns the time closest to now at which c is valid.
func clampToValidity(c *x509.Certificate, now time.Time) time.Time {
	switch {
	case now.Before(c.NotBefore):
		return c.NotBefore
	case now.After(c.NotAfter):
		return c.NotAfter
	}
	return now
}

func validityErrorCode(c *x509.Certificate, now time.Time) int {
	switch {
	case now.Before(c.NotBefore):
		return codeNotYetValid
	case now.After(c.NotAfter):
		return codeExpired
	}
	return 0
}

// chainErrorCode maps a crypto/x509 verification error to an OpenSSL code.
func (v *verifier) chainErrorCode(peerCerts []*x509.Certificate, err error) int {
	var invalid x509.CertificateInvalidError
	if errors.As(err, &invalid) {
		switch invalid.Reason {
		case x509.Expired:
			return codeExpired
		case x509.IncompatibleUsage:
			return codeBadPurpose
		case x509.NotAuthorizedToSign:
			return codeInvalidCA
		case x509.TooManyIntermediates:
			return codePathLength
		case x509.CANotAuthorizedForThisName:
			return codePermittedViolation
		case x509.TooManyConstraints, x509.UnconstrainedName:
			return codeUnspecified
		}
	}
	return v.untrustedErrorCode(peerCerts)
}

// untrustedErrorCode returns the code for a chain that does not reach a trusted CA.
func (v *verifier) untrustedErrorCode(peerCerts []*x509.Certificate) int {
	chain := untrustedChain(peerCerts)
	if slices.ContainsFunc(chain[:min(len(chain), v.depth+1)], v.hasTrustedIssuer) {
		return codeNoIssuer // a trusted intermediate lacks its issuer
	}
	top := chain[len(chain)-1]
	switch {
	case isSelfIssued(top) && len(chain) == 1:
		return codeSelfSignedLeaf
	case isSelfIssued(top):
		return codeSelfSignedInChain
	case len(chain) > 1:
		return codeNoLocalIssuer
	}
	return codeLeafNotVerified
}

func (v *verifier) hasTrustedIssuer(c *x509.Certificate) bool {
	return slices.ContainsFunc(v.trusted, func(t *x509.Certificate) bool { return !isSelfIssued(t) && bytes.Equal(t.RawSubject, c.RawIssuer) })
}

// untrustedChain builds the chain from the leaf using only the peer's certificates.
func untrustedChain(peerCerts []*x509.Certificate) []*x509.Certificate {
	chain := peerCerts[:1:1]
	for top := peerCerts[0]; !isSelfIssued(top); top = chain[len(chain)-1] {
		i := slices.IndexFunc(peerCerts, func(c *x509.Certificate) bool {
			return bytes.Equal(c.RawSubject, top.RawIssuer) && top.CheckSignatureFrom(c) == nil && !slices.Contains(chain, c)
		})
		if i < 0 {
			break
		}
		chain = append(chain, peerCerts[i])
	}
	return chain
}

// isSelfIssued reports whether c is its own issuer, going by names and key identifiers.
func isSelfIssued(c *x509.Certificate) bool {
	return bytes.Equal(c.RawIssuer, c.RawSubject) &&
		(len(c.AuthorityKeyId) == 0 || len(c.SubjectKeyId) == 0 || bytes.Equal(c.AuthorityKeyId, c.SubjectKeyId))
}
