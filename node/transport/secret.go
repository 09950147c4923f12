package transport

import (
	"bytes"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
)

// SecretSize is the length of a cluster secret, in bytes.
const SecretSize = 32

// Secret is the secret that all nodes of a cluster share. Every other key is derived from it or replicated over
// connections that it protects.
type Secret struct{ bytes [SecretSize]byte }

// String hides the secret from logs.
func (*Secret) String() string { return "(cluster secret)" }

// NewSecret returns a random secret.
func NewSecret() *Secret {
	s := new(Secret)
	_, _ = rand.Read(s.bytes[:]) // rand.Read never returns an error
	return s
}

// SecretFromBytes converts SecretSize bytes to a Secret.
func SecretFromBytes(b []byte) (*Secret, error) {
	if len(b) != SecretSize {
		return nil, fmt.Errorf("cluster secret must have %d bytes, got %d", SecretSize, len(b))
	}
	return &Secret{[SecretSize]byte(b)}, nil
}

// Bytes returns a copy of the secret, which the caller must protect.
func (s *Secret) Bytes() []byte { return bytes.Clone(s.bytes[:]) }

// Equal reports whether two secrets are the same.
func (s *Secret) Equal(o *Secret) bool {
	return subtle.ConstantTimeCompare(s.bytes[:], o.bytes[:]) == 1
}

// ParseSecret parses a secret file: 64 hexadecimal digits. It ignores surrounding white space and comments from # to
// the end of the line.
func ParseSecret(text []byte) (*Secret, error) {
	var digits []byte
	for line := range bytes.Lines(text) {
		line, _, _ = bytes.Cut(line, []byte("#"))
		digits = append(digits, bytes.TrimSpace(line)...)
	}
	if len(digits) != hex.EncodedLen(SecretSize) {
		return nil, fmt.Errorf("cluster secret must have %d hexadecimal digits, got %d", hex.EncodedLen(SecretSize), len(digits))
	}
	s := new(Secret)
	if _, err := hex.Decode(s.bytes[:], digits); err != nil {
		return nil, errors.New("cluster secret must contain only hexadecimal digits") // omit err, which would reveal part of the secret
	}
	return s, nil
}

// ReadSecret reads a secret file.
func ReadSecret(file string) (*Secret, error) {
	text, err := config.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("open() %q failed (%w)", file, errno.Of(err))
	}
	text = config.NormalizeFileText(text)
	s, err := ParseSecret(text)
	if err != nil {
		return nil, fmt.Errorf("%q: %w", file, err)
	}
	return s, nil
}

// Format returns the contents of a secret file, as ParseSecret reads it.
func (s *Secret) Format() []byte {
	return []byte("# weir cluster secret: use the same file on every node and keep it private; anyone who has it can join the cluster\n" +
		hex.EncodeToString(s.bytes[:]) + "\n")
}

// deriveKey returns a 32-byte key for one purpose, using HKDF.
func (s *Secret) deriveKey(purpose string) []byte {
	key, err := hkdf.Key(sha256.New, s.bytes[:], nil, "weir cluster "+purpose, 32)
	if err != nil {
		panic("link: hkdf: " + err.Error()) // fails only for invalid lengths, and the length is constant
	}
	return key
}

// GossipKey returns the initial AES-256 gossip key, used until the cluster commits its own keys.
func (s *Secret) GossipKey() []byte { return s.deriveKey("gossip key 1") }

// StickyKey returns the key that encrypts sticky cookies until the node has the replicated keys.
func (s *Secret) StickyKey() []byte { return s.deriveKey("sticky key 1") }

// DocumentEncryptionKey returns the AES-256 key that encrypts confidential replicated documents, such as private keys.
func (s *Secret) DocumentEncryptionKey() []byte { return s.deriveKey("document key 1") }

// CAPublicKey returns the public key of the cluster's CA. It identifies the holders of the secret without revealing it.
func (s *Secret) CAPublicKey() ed25519.PublicKey { return s.caKey().Public().(ed25519.PublicKey) }

// caKey returns the private key of the cluster's CA.
func (s *Secret) caKey() ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(s.deriveKey("certificate authority 1"))
}
