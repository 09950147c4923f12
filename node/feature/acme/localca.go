package acme

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/node/store"
)

const (
	localCertificateLifetime = 90 * day
	// localBackdating lets clients whose clock is behind accept a new certificate.
	localBackdating = time.Hour
)

// localCA is weir's own CA, for names that no public CA certifies. Both texts are PEM.
type localCA struct {
	Certificate string `json:"certificate"`
	Key         string `json:"key"`
}

var localCADocument = store.Document[localCA]{
	Key:             "acme/local-ca",
	Version:         documentVersion,
	Encrypt:         true,
	IncludeInBackup: true,
	WrapError:       wrapReadError,
}

// generate makes ca a new CA. It does not expire (RFC 5280, section 4.1.2.5), because each client would have to be told of the next.
func (ca *localCA) generate(now time.Time) error {
	keyText, err := generateKey(config.DefaultKeyType)
	if err != nil {
		return err
	}
	key, err := parseKey(keyText)
	if err != nil {
		return err
	}
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: "weir local CA " + rand.Text()[:8]}, // clients look up a CA by its subject
		NotBefore:             now.Add(-localBackdating),
		NotAfter:              time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLenZero:        true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	ca.Certificate = string(encodeCertificate(der))
	ca.Key = string(keyText)
	return err
}

func encodeCertificate(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

// issue returns a new certificate and its key, in PEM.
func (ca *localCA) issue(conf *config.ACMECertificate, now time.Time) (chain, keyText []byte, err error) {
	root, err := tlsconfig.ParseKeyPair([]byte(ca.Certificate), []byte(ca.Key))
	if err != nil {
		return nil, nil, err
	}
	keyText, err = generateKey(conf.KeyType)
	if err != nil {
		return nil, nil, err
	}
	key, err := parseKey(keyText)
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{
		NotBefore:             now.Add(-localBackdating),
		NotAfter:              now.Add(localCertificateLifetime),
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		BasicConstraintsValid: true,
	}
	template.DNSNames, template.IPAddresses = splitIdentifiers(conf.Names)
	if len(conf.Subject) <= maxCommonName {
		template.Subject.CommonName = conf.Subject
	}
	der, err := x509.CreateCertificate(rand.Reader, template, root.Leaf, key.Public(), root.PrivateKey)
	return encodeCertificate(der), keyText, err
}

// issueLocally has the local CA issue the job's certificate, and creates that CA if there is none.
func (j *certificateJob) issueLocally(ctx context.Context) error {
	now := time.Now()
	ca, err := localCADocument.Update(ctx, j.store, func(ca *localCA) ([]store.Write, error) {
		if ca.Certificate != "" {
			return nil, store.ErrUnchanged
		}
		return nil, ca.generate(now)
	})
	if err != nil {
		return err
	}
	chain, key, err := ca.issue(j.conf, now)
	if err != nil {
		return err
	}
	return j.storeCertificate(ctx, j.issuer, chain, key, nil)
}
