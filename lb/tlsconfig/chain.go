package tlsconfig

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// chainVerifier verifies certificate chains as OpenSSL does and returns OpenSSL's error codes.
type chainVerifier struct {
	// trustedCerts holds the certificates of the CA files. As in OpenSSL, a chain must end at a self-signed one, and every
	// certificate above a trusted one must be trusted too.
	trustedCerts     []*x509.Certificate
	roots            *x509.CertPool // the trusted certificates that are self-signed
	intermediates    *x509.CertPool // the trusted certificates that are not self-signed
	crls             *crlSet        // nil disables revocation checks
	maxDepth         int            // maximum number of intermediates between the leaf and the trusted CA
	requiredKeyUsage x509.ExtKeyUsage
	settingsHash     [sha256.Size]byte // digest of all settings that affect verification
}

type verifierKey struct {
	caFiles, crl string
	depth        int
	usage        x509.ExtKeyUsage
}

// newVerifier loads the trusted CA files and the CRL file. Empty names are skipped. Verifiers with the same arguments share their
// certificate pools, which are large if they hold the CAs of the system.
func (f *FileLoader) newVerifier(caFiles []string, crl string, depth int, usage x509.ExtKeyUsage) (*chainVerifier, error) {
	key := verifierKey{caFiles: strings.Join(caFiles, "\x00"), crl: crl, depth: depth, usage: usage}
	v, err := memoize(&f.verifiers, key, func() (*chainVerifier, error) { return f.loadVerifier(caFiles, crl, depth, usage) })
	if err != nil {
		return nil, err
	}
	return new(*v), nil
}

func (f *FileLoader) loadVerifier(caFiles []string, crl string, depth int, usage x509.ExtKeyUsage) (*chainVerifier, error) {
	v := &chainVerifier{roots: x509.NewCertPool(), intermediates: x509.NewCertPool(), maxDepth: depth, requiredKeyUsage: usage}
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
		v.trustedCerts = append(v.trustedCerts, list...)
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
		v.crls, err = f.loadCRLs(crl)
		if err != nil {
			return nil, err
		}
		for _, l := range v.crls.lists {
			digest.Write(l.list.Raw)
		}
	}
	digest.Sum(v.settingsHash[:0])
	return v, nil
}

// loadCAs reads a file of trusted CA certificates.
func (f *FileLoader) loadCAs(file string) ([]*x509.Certificate, error) {
	return memoize(&f.caCerts, file, func() ([]*x509.Certificate, error) {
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
		for i, der := range certificateDERs(found) {
			var c *x509.Certificate
			c, err = x509.ParseCertificate(der)
			if err == nil {
				list = append(list, c)
				continue
			}
			if !isDERSequence(der) {
				return fail(fmt.Sprintf("certificate %d is malformed", i+1))
			}
			f.warn("ignoring malformed trusted certificate %d in %q: %v", i+1, displayName(file), err)
		}
		switch {
		case len(list) > 0:
			if now := time.Now(); !slices.ContainsFunc(list, func(c *x509.Certificate) bool { return now.Before(c.NotAfter) }) {
				f.warn("all trusted certificates in %q have expired: certificates issued by them will be rejected", displayName(file))
			}
			return list, nil
		case err != nil:
			return fail(err.Error())
		}
		return fail(reasonNoCertInFile + wrongContentHint("certificate", text, found))
	})
}

func (f *FileLoader) loadCRLs(file string) (*crlSet, error) {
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
				f.warn("CRL %d in %q expired at %s: all certificates from its issuer will be rejected", i+1, file, formatTime(end))
			}
		}
		return list, nil
	})
}

// verifyChain returns the chain, if one could be built, and the code of the last error that OpenSSL would find in it, or
// 0. OpenSSL's order is: chain building, purpose and length, revocation, then signatures and dates.
func (v *chainVerifier) verifyChain(peerCerts []*x509.Certificate, now time.Time) ([]*x509.Certificate, int) {
	leaf := peerCerts[0]
	options := x509.VerifyOptions{
		Roots:         v.roots,
		Intermediates: v.intermediates.Clone(),
		CurrentTime:   clampToValidity(leaf, now), // keeps Verify from failing on the leaf's dates, which OpenSSL checks last
		KeyUsages:     []x509.ExtKeyUsage{v.requiredKeyUsage},
	}
	for _, c := range peerCerts[1:] {
		options.Intermediates.AddCert(c)
	}
	chains, err := leaf.Verify(options)
	chains = slices.DeleteFunc(chains, v.trustedCAHasUntrustedIssuer)
	if err != nil || len(chains) == 0 {
		return nil, cmp.Or(validityErrorCode(leaf, now), v.chainErrorCode(peerCerts, err))
	}
	chain := slices.MinFunc(chains, func(a, b []*x509.Certificate) int { return len(a) - len(b) })
	code := 0
	if len(chain) > v.maxDepth+2 {
		code = v.untrustedErrorCode(peerCerts) // the CA is beyond the depth limit, so OpenSSL would not find it
	}
	if v.crls != nil {
		code = cmp.Or(v.crls.checkChain(chain, now), code)
	}
	for _, c := range slices.Backward(chain) {
		code = cmp.Or(validityErrorCode(c, now), code)
	}
	return chain, code
}

// trustedCAHasUntrustedIssuer reports whether a chain continues from a trusted issuer to one that only the peer sent.
func (v *chainVerifier) trustedCAHasUntrustedIssuer(chain []*x509.Certificate) bool {
	isTrusted := func(c *x509.Certificate) bool { return slices.ContainsFunc(v.trustedCerts, c.Equal) }
	issuers := chain[1:]
	first := slices.IndexFunc(issuers, isTrusted)
	return first >= 0 && !isTrusted(issuers[min(first+1, len(issuers)-1)])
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
func (v *chainVerifier) chainErrorCode(peerCerts []*x509.Certificate, err error) int {
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok {
		switch invalid.Reason {
		case x509.Expired:
			return codeExpired
		case x509.IncompatibleUsage:
			return codeBadPurpose
		case x509.NotAuthorizedToSign:
			return codeInvalidCA
		case x509.TooManyIntermediates:
			return codePathLengthExceeded
		case x509.CANotAuthorizedForThisName:
			return codePermittedSubtreeViolation
		case x509.TooManyConstraints, x509.UnconstrainedName:
			return codeUnspecified
		}
	}
	return v.untrustedErrorCode(peerCerts)
}

// untrustedErrorCode returns OpenSSL's verification error code for a chain that does not reach a trusted CA.
func (v *chainVerifier) untrustedErrorCode(peerCerts []*x509.Certificate) int {
	chain := chainFromPeerCerts(peerCerts)
	if slices.ContainsFunc(chain[:min(len(chain), v.maxDepth+1)], v.hasTrustedIssuer) {
		return codeNoIssuer // the chain reaches a trusted intermediate CA, but that CA's issuer is not trusted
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

func (v *chainVerifier) hasTrustedIssuer(c *x509.Certificate) bool {
	return slices.ContainsFunc(v.trustedCerts, func(t *x509.Certificate) bool { return !isSelfIssued(t) && bytes.Equal(t.RawSubject, c.RawIssuer) })
}

// chainFromPeerCerts builds the chain from the leaf using only the peer's certificates.
func chainFromPeerCerts(peerCerts []*x509.Certificate) []*x509.Certificate {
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
