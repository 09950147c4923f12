package sticky

import (
	"bytes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"unicode"

	"golang.org/x/crypto/chacha20poly1305"
	"golang.org/x/crypto/xts"
)

// KeySize is the length of a sticky key in bytes.
const KeySize = chacha20poly1305.KeySize

// KeyState is the rotation state of a sticky key.
type KeyState uint8

// Key states. Every key in a ring decrypts; only the active one encrypts.
const (
	KeyStaged   KeyState = iota // not yet known to every node
	KeyActive                   // used for encryption
	KeyRetiring                 // only decrypts; cookies encrypted with it are reissued with the active key
)

// Key is a secret that encrypts sticky cookies.
type Key struct {
	ID     uint16 // stored in each cookie to identify the key that encrypted it; see KeyID
	State  KeyState
	Secret [KeySize]byte
}

// KeyRing is an immutable set of sticky keys. It is safe for concurrent use.
type KeyRing struct {
	keys        []ringKey
	activeIndex int // index in keys of the key used for encryption
}

// ringKey is a key with its ciphers initialized.
type ringKey struct {
	id          uint16
	state       KeyState
	aead        cipher.AEAD
	nonceCipher *xts.Cipher
}

// NewKeyRing returns a ring of the given keys. Exactly one must be active, and their IDs must be unique.
func NewKeyRing(list []Key) (*KeyRing, error) {
	k := &KeyRing{activeIndex: -1}
	for i := range list {
		if k.find(list[i].ID) != nil {
			return nil, fmt.Errorf("duplicate sticky key ID %d", list[i].ID)
		}
		aead, err := chacha20poly1305.NewX(list[i].Secret[:])
		if err != nil {
			return nil, fmt.Errorf("sticky key %d: %w", list[i].ID, err)
		}
		nonceCipher, err := newNonceCipher(&list[i].Secret)
		if err != nil {
			return nil, fmt.Errorf("sticky key %d: %w", list[i].ID, err)
		}
		if list[i].State == KeyActive {
			if k.activeIndex >= 0 {
				return nil, errors.New("more than one sticky key is active")
			}
			k.activeIndex = i
		}
		k.keys = append(k.keys, ringKey{id: list[i].ID, state: list[i].State, aead: aead, nonceCipher: nonceCipher})
	}
	if k.activeIndex < 0 {
		return nil, errors.New("no sticky key is active")
	}
	return k, nil
}

// WithDecryptOnlyKeys returns a copy of k with the keys of other appended for decryption only.
func (k *KeyRing) WithDecryptOnlyKeys(other *KeyRing) *KeyRing {
	both := &KeyRing{keys: slices.Clone(k.keys), activeIndex: k.activeIndex}
	for _, key := range other.keys {
		key.state = KeyRetiring
		both.keys = append(both.keys, key)
	}
	return both
}

// find returns the key with the given ID, or nil. Rings are short, so the search is linear.
func (k *KeyRing) find(id uint16) *ringKey {
	for i := range k.keys {
		if k.keys[i].id == id {
			return &k.keys[i]
		}
	}
	return nil
}

// KeyID derives a key's ID from its secret, so that it is the same on every machine.
func KeyID(secret *[KeySize]byte) uint16 {
	sum := sha256.Sum256(append([]byte("weir sticky key id\x00"), secret[:]...))
	return binary.BigEndian.Uint16(sum[:])
}

// ParseKey parses a sticky key file: either 32 raw bytes, or 64 hexadecimal digits with optional white space and #
// comments.
func ParseKey(text []byte) (secret [KeySize]byte, err error) {
	if len(text) == KeySize {
		copy(secret[:], text)
		return secret, nil
	}
	var digits []byte
	for line := range bytes.Lines(text) {
		line, _, _ = bytes.Cut(line, []byte("#"))
		digits = append(digits, bytes.TrimFunc(line, unicode.IsSpace)...)
	}
	if len(digits) != hex.EncodedLen(KeySize) {
		return secret, fmt.Errorf("sticky key must be %d hexadecimal digits or %d raw bytes, got %d", hex.EncodedLen(KeySize), KeySize, len(digits))
	}
	if _, err := hex.Decode(secret[:], digits); err != nil {
		return secret, errors.New("sticky key contains a non-hexadecimal character") // do not leak the invalid character, which is part of a secret
	}
	return secret, nil
}

// FormatKey encodes a sticky key in the format that ParseKey reads.
func FormatKey(secret *[KeySize]byte) []byte {
	return []byte("# weir sticky cookie key. Keep it secret: it allows forging sticky cookies.\n" + hex.EncodeToString(secret[:]) + "\n")
}
