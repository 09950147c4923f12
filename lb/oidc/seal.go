package oidc

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
)

// secret is a random value in base64url, from which keys and identifiers are derived.
type secret [43]byte

func newSecret() (s secret) {
	var random [32]byte
	_, _ = rand.Read(random[:]) // rand.Read never returns an error
	base64.RawURLEncoding.Encode(s[:], random[:])
	return s
}

// parseSecret checks only the length, because a value that weir has not issued matches nothing.
func parseSecret(text []byte) (s secret, ok bool) {
	if len(text) != len(s) {
		return s, false
	}
	return secret(text), true
}

func (s secret) derive(purpose string) []byte {
	mac := hmac.New(sha256.New, s[:])
	mac.Write([]byte(purpose))
	return mac.Sum(nil)
}

// deriveText returns 43 characters that reveal neither s nor what is derived for another purpose.
func (s secret) deriveText(purpose string) string {
	return base64.RawURLEncoding.EncodeToString(s.derive(purpose))
}

func (s secret) aead(purpose string) cipher.AEAD {
	block, _ := aes.NewCipher(s.derive(purpose))   // fails only for an invalid key size
	aead, _ := cipher.NewGCMWithRandomNonce(block) // fails only for ciphers other than AES
	return aead
}

func (s secret) seal(purpose string, text []byte) []byte {
	return s.aead(purpose).Seal(nil, nil, text, nil)
}

// open reverses seal. It returns nil if sealed was changed, or is for another secret or purpose.
func (s secret) open(purpose string, sealed []byte) []byte {
	text, _ := s.aead(purpose).Open(nil, nil, sealed, nil)
	return text
}

// hashText returns the SHA-256 of text in base64url, or "" for an empty text.
func hashText(text string) string {
	if text == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(text))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}
