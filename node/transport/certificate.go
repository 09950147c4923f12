package transport

import (
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"slices"
	"strings"
	"time"
)

// RemoteNode identifies the remote node of a connection by its certificate. The node has proven that it holds the private key
// for Key.
type RemoteNode struct {
	ID        NodeID
	PublicKey ed25519.PublicKey
}

// certURIScheme is the scheme of the URI in a certificate: weir://CLUSTER/node/ID.
const certURIScheme = "weir"

// certNotAfter and certNotBefore return the validity period of a certificate that does not expire (RFC 5280, section
// 4.1.2.5).
func certNotAfter() time.Time  { return time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC) }
func certNotBefore() time.Time { return time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC) }

// certAuthority is the CA derived from one cluster secret.
type certAuthority struct {
	key  ed25519.PrivateKey
	cert *x509.Certificate
}

// newCA derives the CA from a secret. Every node derives the same CA.
func newCA(s *Secret) (*certAuthority, error) {
	a := &certAuthority{key: s.caKey()}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "weir cluster"}, NotBefore: certNotBefore(), NotAfter: certNotAfter(),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	var err error
	a.cert, err = a.sign(template, template, a.key.Public())
	return a, err
}

func (a *certAuthority) sign(template, parent *x509.Certificate, key crypto.PublicKey) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key, a.key)
	if err != nil {
		return nil, fmt.Errorf("create node certificate: %w", err)
	}
	return x509.ParseCertificate(der)
}

// issue returns a new certificate for a node.
func (a *certAuthority) issue(cluster string, i *Identity) (tls.Certificate, error) {
	leaf, err := a.sign(&x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: i.ID}, NotBefore: certNotBefore(), NotAfter: certNotAfter(),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		URIs: []*url.URL{{Scheme: certURIScheme, Host: cluster, Path: "/node/" + i.ID}},
	}, a.cert, i.PublicKey())
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: i.PrivateKey, Leaf: leaf}, nil
}

// ClusterMismatchError reports that the remote node belongs to another cluster.
type ClusterMismatchError struct{ Reason string }

// Error returns the reason.
func (e *ClusterMismatchError) Error() string { return e.Reason }

// Reasons for rejecting a certificate.
var (
	errNoCertificate = errors.New("remote node presented no TLS certificate")
	errWrongSecret   = &ClusterMismatchError{"remote node has a different cluster secret"}
	errNoNodeID      = errors.New("remote TLS certificate contains no weir node ID")
)

// verifyNode verifies the remote certificate and returns the node that it identifies.
func verifyNode(chain []*x509.Certificate, cas []*certAuthority, cluster string) (RemoteNode, error) {
	if len(chain) == 0 {
		return RemoteNode{}, errNoCertificate
	}
	leaf := chain[0]
	key, ok := leaf.PublicKey.(ed25519.PublicKey)
	if !ok || len(leaf.URIs) != 1 || leaf.URIs[0].Scheme != certURIScheme || leaf.IsCA {
		return RemoteNode{}, errNoNodeID
	}
	if !slices.ContainsFunc(cas, func(a *certAuthority) bool { return leaf.CheckSignatureFrom(a.cert) == nil }) {
		return RemoteNode{}, errWrongSecret
	}
	id, ok := strings.CutPrefix(leaf.URIs[0].Path, "/node/")
	if !ok || !isNodeID(id) {
		return RemoteNode{}, errNoNodeID
	}
	if name := leaf.URIs[0].Host; name != cluster {
		return RemoteNode{}, &ClusterMismatchError{fmt.Sprintf("cluster name mismatch: remote node is in cluster %q, this node in %q", name, cluster)}
	}
	return RemoteNode{ID: id, PublicKey: key}, nil
}
