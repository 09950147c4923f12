package acme

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/tlsconfig"
)

// generateKey returns a new private key in PEM.
func generateKey(keyType config.KeyType) ([]byte, error) {
	algorithm, size, _ := strings.Cut(string(keyType), ":")
	bits, err := strconv.Atoi(size)
	if err != nil {
		return nil, err
	}
	var key crypto.Signer
	if algorithm == "rsa" {
		key, err = rsa.GenerateKey(rand.Reader, bits)
	} else {
		key, err = ecdsa.GenerateKey(map[int]elliptic.Curve{256: elliptic.P256(), 384: elliptic.P384(), 521: elliptic.P521()}[bits], rand.Reader)
	}
	if err != nil {
		return nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}

func parseKey(text []byte) (crypto.Signer, error) {
	return new(tlsconfig.FileLoader).LoadPrivateKey("data:" + string(text))
}

// isAccountKey reports whether acmez can sign requests with key.
func isAccountKey(key crypto.Signer) bool {
	switch key.Public().(type) {
	case *ecdsa.PublicKey, *rsa.PublicKey:
		return true
	}
	return false
}

func identifierOf(name string) acme.Identifier {
	if net.ParseIP(name) != nil {
		return acme.Identifier{Type: "ip", Value: name}
	}
	return acme.Identifier{Type: "dns", Value: name}
}

func splitIdentifiers(names []string) (dnsNames []string, addrs []net.IP) {
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			addrs = append(addrs, ip)
		} else {
			dnsNames = append(dnsNames, name)
		}
	}
	return dnsNames, addrs
}

// maxCommonName is the length limit of a subject's common name (RFC 5280).
const maxCommonName = 64

// signingRequest returns the CSR for a certificate, in DER.
func signingRequest(c *config.ACMECertificate, key crypto.Signer, withCommonName bool) ([]byte, error) {
	var request x509.CertificateRequest
	request.DNSNames, request.IPAddresses = splitIdentifiers(c.Names)
	if withCommonName && len(c.Subject) <= maxCommonName && slices.Contains(request.DNSNames, c.Subject) {
		request.Subject.CommonName = c.Subject
	}
	return x509.CreateCertificateRequest(rand.Reader, &request, key)
}

// parseChain parses PEM certificates, leaf first.
func parseChain(text []byte) (chain []*x509.Certificate, err error) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		chain = append(chain, c)
	}
	if chain == nil {
		return nil, errors.New("no PEM certificate")
	}
	return chain, nil
}

// selectChain returns the certificate chain whose top certificate has the preferred issuer, or else the CA's default
// chain.
func selectChain(chains []acme.Certificate, preferred string) []byte {
	for _, offered := range chains {
		if chain, err := parseChain(offered.ChainPEM); err == nil && preferred != "" && chain[len(chain)-1].Issuer.CommonName == preferred {
			return offered.ChainPEM
		}
	}
	return chains[0].ChainPEM
}

// verifyChain checks that a chain is what was ordered and can be served now, and returns its leaf. It cannot check that
// clients trust the CA.
func verifyChain(text []byte, names []string, key crypto.Signer, now time.Time) (*x509.Certificate, error) {
	chain, err := parseChain(text)
	if err != nil {
		return nil, fmt.Errorf("the certificate cannot be parsed: %w", err)
	}
	leaf := chain[0]
	var covered []string
	for _, name := range leaf.DNSNames {
		covered = append(covered, ascii.ToLower(name))
	}
	for _, ip := range leaf.IPAddresses {
		covered = append(covered, ip.String())
	}
	switch {
	case slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(covered, name) }):
		return nil, fmt.Errorf("the certificate is for other names than those ordered: %s", strings.Join(covered, ", "))
	case !key.Public().(interface{ Equal(crypto.PublicKey) bool }).Equal(leaf.PublicKey):
		return nil, errors.New("the certificate is for another key than the one in the order")
	case len(chain) > 1 && leaf.CheckSignatureFrom(chain[1]) != nil:
		return nil, errors.New("the certificate is not signed by the next certificate of its chain")
	case !now.Before(leaf.NotAfter) || leaf.NotBefore.After(now.Add(maxClockSkew)):
		return nil, fmt.Errorf("the certificate is valid from %s to %s, but this node's clock shows %s",
			formatTime(leaf.NotBefore), formatTime(leaf.NotAfter), formatTime(now))
	}
	return leaf, nil
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }
