package store

import (
	"crypto/md5"
	"encoding/binary"
	"encoding/hex"
)

// MaxKeyLen is the maximum length of a key text in bytes. Responses with longer keys are not stored.
const MaxKeyLen = 32 << 10

// Key identifies an entry. It is the MD5 of the key text, or a variant key derived from that. As in nginx, its hex form
// is the file name.
type Key [md5.Size]byte

// KeyOf hashes a key text.
func KeyOf(text []byte) Key { return md5.Sum(text) }

// Variant returns the key of one variant of the response (RFC 9111, 4.1), given a digest of the request headers that
// Vary names. Variants share the second half of the main key, so they are in one directory and can be purged together.
// Entries also hold the key text and the full digest.
func (k Key) Variant(digest [md5.Size]byte) Key {
	copy(k[:groupOffset], digest[:])
	return k
}

// groupOffset is the start of the half of a key that its variants share.
const groupOffset = md5.Size / 2

// group returns the half of the key that its variants share.
func (k *Key) group() uint64 { return binary.LittleEndian.Uint64(k[groupOffset:]) }

// String returns the name of the entry's file.
func (k Key) String() string { return hex.EncodeToString(k[:]) }

// parseKey parses a cache file name.
func parseKey(name string) (k Key, ok bool) {
	if len(name) != 2*len(k) {
		return k, false
	}
	for i := range len(name) {
		if c := name[i]; !('0' <= c && c <= '9' || 'a' <= c && c <= 'f') {
			return k, false
		}
	}
	_, err := hex.Decode(k[:], []byte(name))
	return k, err == nil
}
