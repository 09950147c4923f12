package identity

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/node/store"
)

var errNoIdentity = errors.New("this node does not have the cluster's identity yet")

// issuer signs this node's certificates. It is safe for concurrent use.
type issuer struct {
	store     *store.Store
	hostNames []string // of this node

	mu        sync.Mutex
	last      *tls.Certificate
	lastData  []byte // the document from which last was signed
	lastNames []string
}

var dnsNamePattern = regexp.MustCompile(`^[a-z0-9_-]{1,63}(\.[a-z0-9_-]{1,63}){0,15}$`)

// namesFor returns the names of the certificate for a client that has connected to local and asks for serverName. A node cannot
// know its domain, so it accepts any after one of its host names.
func (i *issuer) namesFor(local netip.Addr, serverName string) []string {
	var names []string
	serverName = ascii.ToLower(serverName)
	for _, name := range i.hostNames {
		name = ascii.ToLower(name)
		names = append(names, name)
		if strings.HasPrefix(serverName, name+".") {
			names = append(names, serverName)
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !dnsNamePattern.MatchString(name) })
	names = append(names, "localhost", "127.0.0.1", "::1", local.Unmap().WithZone("").String())
	slices.Sort(names)
	return slices.Compact(names)
}

// certificate returns the chain [leaf, CA] for the given host names and IP addresses.
func (i *issuer) certificate(names []string) (*tls.Certificate, error) {
	data, revision, err := i.store.Get(document.Key)
	if err != nil {
		return nil, err
	}
	if revision == 0 {
		return nil, errNoIdentity
	}
	i.mu.Lock() // a flood of handshakes keeps at most one CPU busy with certificates
	defer i.mu.Unlock()
	if bytes.Equal(data, i.lastData) && slices.Equal(names, i.lastNames) {
		return i.last, nil
	}
	identity, err := document.Decode(data)
	if err != nil {
		return nil, err
	}
	chain, err := identity.sign(names)
	if err != nil {
		return nil, err
	}
	i.last = chain
	i.lastData = data
	i.lastNames = names
	return chain, nil
}

func (s *stored) sign(names []string) (*tls.Certificate, error) {
	ca, caKey, err := s.parse()
	if err != nil {
		return nil, err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: "weir node"},
		NotBefore:             validFrom,
		NotAfter:              validUntil,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		BasicConstraintsValid: true,
	}
	for _, name := range names {
		if ip, err := netip.ParseAddr(name); err == nil {
			template.IPAddresses = append(template.IPAddresses, ip.AsSlice())
		} else {
			template.DNSNames = append(template.DNSNames, name)
		}
	}
	leaf, err := x509.CreateCertificate(rand.Reader, template, ca, key.Public(), caKey)
	if err != nil {
		return nil, err
	}
	return &tls.Certificate{Certificate: [][]byte{leaf, s.Certificate}, PrivateKey: key}, nil
}
