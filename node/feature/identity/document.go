package identity

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/store"
)

// stored is the document that holds the identity.
type stored struct {
	Certificate []byte    `json:"certificate"` // DER
	Key         []byte    `json:"key"`         // SEC 1
	Created     time.Time `json:"created"`
	// RequestID is that of the rotation which created the identity, so that a retry does not replace it again.
	RequestID string `json:"request_id,omitempty"`
	// Retired has the pins of the identities that rotations have replaced. A restore brings none of them back.
	Retired []string `json:"retired,omitempty"`
}

var document = store.Document[stored]{
	Key:             "identity/ca",
	Version:         1,
	Encrypt:         true,
	IncludeInBackup: true,
	Validate: func(s *stored) error {
		_, _, err := s.parse()
		return err
	},
	WrapError: func(_ string, err error) error { return fmt.Errorf("cannot read the cluster's identity: %w", err) },
}

// The certificates do not expire (RFC 5280, section 4.1.2.5), so that no clock can lock operators out. A short-lived leaf would
// protect nothing: its key never leaves the process that also has the key of the CA.
var (
	validFrom  = time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC)
	validUntil = time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC)
)

// generate returns a new identity.
func generate() (stored, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return stored{}, err
	}
	template := &x509.Certificate{
		// Clients look up a CA by its subject, so each cluster needs its own.
		Subject:               pkix.Name{CommonName: "weir cluster identity " + rand.Text()[:8]},
		NotBefore:             validFrom,
		NotAfter:              validUntil,
		KeyUsage:              x509.KeyUsageCertSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLenZero:        true,
	}
	s := stored{Created: time.Now().UTC().Truncate(time.Second)}
	s.Certificate, err = x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return stored{}, err
	}
	s.Key, err = x509.MarshalECPrivateKey(key)
	return s, err
}

func (s *stored) parse() (*x509.Certificate, *ecdsa.PrivateKey, error) {
	ca, err := x509.ParseCertificate(s.Certificate)
	if err != nil {
		return nil, nil, err
	}
	key, err := x509.ParseECPrivateKey(s.Key)
	if err != nil {
		return nil, nil, err
	}
	if !key.PublicKey.Equal(ca.PublicKey) {
		return nil, nil, errors.New("its key does not match its certificate")
	}
	return ca, key, nil
}

// pin returns the pin of the identity, or "" for the zero value.
func (s *stored) pin() string {
	ca, err := x509.ParseCertificate(s.Certificate)
	if err != nil {
		return ""
	}
	return Pin(ca)
}

// retire adds pins to s.Retired.
func (s *stored) retire(pins ...string) {
	all := slices.DeleteFunc(slices.Concat(s.Retired, pins), func(pin string) bool { return pin == "" })
	slices.Sort(all)
	s.Retired = slices.Compact(all)
}

// adjustRestore lets the identity of a backup replace the current one, so that a rebuilt cluster keeps its clients. It keeps the
// current one if a rotation has replaced that of the backup, which may have leaked.
func adjustRestore(s *store.Store, plan *store.Import) (warnings []string, err error) {
	data, revision, _ := plan.Get(document.Key)
	if revision == 0 {
		return nil, nil
	}
	saved, err := document.Decode(data)
	if err != nil {
		return nil, err
	}
	current, _, _ := document.Read(s) // the backup may repair an unreadable identity
	if slices.Contains(current.Retired, saved.pin()) {
		plan.Skip(document.Key)
		return []string{`the cluster's identity was kept: "weir cluster identity rotate" has replaced the backup's`}, nil
	}
	saved.retire(current.Retired...)
	plan.Put(document.Put(&saved))
	if current.pin() != "" && current.pin() != saved.pin() {
		warnings = append(warnings, fmt.Sprintf("the cluster now has the backup's identity: clients need the pin %s", saved.pin()))
	}
	return warnings, nil
}
