// Package jwt verifies and decrypts JSON Web Tokens (RFC 7519) with JSON Web Key Sets (RFC 7517).
package jwt

import (
	"bytes"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/go-jose/go-jose/v4"

	"github.com/weir-lb/weir/config"
)

// KeySet is a JSON Web Key Set with a cache of recently verified tokens.
type KeySet struct {
	SkippedKeyErrors []error // errors of unusable keys, for logging

	keys           []webKey
	verifiedTokens [1024]atomic.Pointer[verifiedTokenEntry] // cache of verified tokens, indexed by bytes 1 and 2 of the token's digest
}

// webKey is a JSON Web Key with its "key_ops", which package jose drops.
type webKey struct {
	jose.JSONWebKey
	operations []string
}

type verifiedTokenEntry struct {
	digest [sha256.Size]byte // hash of the token's text and its config.JWTType
	token  *Token
}

// ParseKeySet parses a key set or a single key. It skips keys of unknown type and invalid keys (RFC 7517, 5), but fails
// if there are invalid keys and no valid one.
func ParseKeySet(text []byte) (*KeySet, error) {
	plain := config.NormalizeFileText(text)
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.Unmarshal(plain, &set); err != nil {
		return nil, fmt.Errorf("invalid JSON Web Key Set: %w", err)
	}
	if set.Keys == nil {
		set.Keys = []json.RawMessage{plain}
	}
	k := &KeySet{}
	for i, raw := range set.Keys {
		switch key, err := parseKey(raw); {
		case err == nil:
			k.keys = append(k.keys, key)
		case !errors.Is(err, jose.ErrUnsupportedKeyType):
			k.SkippedKeyErrors = append(k.SkippedKeyErrors, fmt.Errorf("skipping key %d of the JSON Web Key Set: %w", i+1, err))
		}
	}
	if len(k.keys) == 0 && len(k.SkippedKeyErrors) > 0 {
		return nil, k.SkippedKeyErrors[0]
	}
	return k, nil
}

func parseKey(raw []byte) (k webKey, err error) {
	if err := k.UnmarshalJSON(raw); err != nil {
		return k, err
	}
	if secret, ok := k.Key.([]byte); ok && len(secret) == 0 {
		return k, errors.New("the JSON Web Key's secret is empty")
	}
	var extra struct {
		Operations []string `json:"key_ops"`
	}
	err = json.Unmarshal(raw, &extra)
	k.operations = extra.Operations
	return k, err
}

// errNoMatchingKey is returned if no key verifies or decrypts a token.
var errNoMatchingKey = errors.New("no key in the key set matches the token")

// Verify returns the token in text after decrypting it, checking its signature, or both, depending on kind.
func (k *KeySet) Verify(text []byte, kind config.JWTType) (*Token, error) {
	sum := sha256.Sum256(text)
	sum[0] ^= byte(kind)
	slot := &k.verifiedTokens[(int(sum[1])<<8|int(sum[2]))%len(k.verifiedTokens)]
	if o := slot.Load(); o != nil && o.digest == sum {
		return o.token, nil
	}
	t, err := k.verifyUncached(string(text), kind)
	if err == nil {
		slot.Store(&verifiedTokenEntry{sum, t})
	}
	return t, err
}

func (k *KeySet) verifyUncached(text string, kind config.JWTType) (*Token, error) {
	t := &Token{}
	if kind != config.JWTSigned {
		inner, err := k.decrypt(text)
		if err != nil {
			return nil, err
		}
		t.DecryptedPlaintext = inner
		t.Claims = inner
		text = string(inner)
	}
	if kind != config.JWTEncrypted {
		var err error
		t.Claims, err = k.verifySignature(text)
		if err != nil {
			return nil, err
		}
	}
	return t, t.parseTimeClaims()
}

// verifySignature returns the payload of a signed token. It rejects the algorithm "none" and any algorithm that does
// not match the key type.
func (k *KeySet) verifySignature(text string) ([]byte, error) {
	signed, err := jose.ParseSignedCompact(text, []jose.SignatureAlgorithm{
		jose.HS256, jose.HS384, jose.HS512, jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512,
		jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
	})
	if err != nil {
		return nil, err
	}
	for i := range k.keys {
		key := &k.keys[i]
		if !key.matches(&signed.Signatures[0].Header, "sig", "verify") {
			continue
		}
		if payload, err := signed.Verify(verificationKey(key)); err == nil {
			return payload, nil
		}
	}
	return nil, errNoMatchingKey
}

// verificationKey returns the public key or HMAC secret. A secret shorter than the standard requires is padded with
// zeros, as HMAC does anyway.
func verificationKey(key *webKey) any {
	if secret, ok := key.Key.([]byte); ok {
		return append(bytes.Clone(secret), make([]byte, max(sha512.Size-len(secret), 0))...)
	}
	return key.Public()
}

// decrypt returns the plaintext of an encrypted token.
func (k *KeySet) decrypt(text string) ([]byte, error) {
	encrypted, err := jose.ParseEncryptedCompact(text, []jose.KeyAlgorithm{
		jose.A128KW, jose.A192KW, jose.A256KW, jose.A128GCMKW, jose.A192GCMKW, jose.A256GCMKW, jose.DIRECT, jose.RSA_OAEP, jose.RSA_OAEP_256,
	}, []jose.ContentEncryption{
		jose.A128CBC_HS256, jose.A192CBC_HS384, jose.A256CBC_HS512, jose.A128GCM, jose.A192GCM, jose.A256GCM,
	})
	if err != nil {
		return nil, err
	}
	for i := range k.keys {
		if key := &k.keys[i]; key.matches(&encrypted.Header, "enc", "decrypt", "unwrapKey") {
			if inner, err := encrypted.Decrypt(key.Key); err == nil {
				return inner, nil
			}
		}
	}
	return nil, errNoMatchingKey
}

// matches reports whether key k suits a token with JOSE header h: its ID, algorithm, "use" and "key_ops", where set,
// must agree with h, use and one of operations.
func (k *webKey) matches(h *jose.Header, use string, operations ...string) bool {
	// A key for direct encryption is usually marked with the content encryption algorithm (RFC 7520, 5.6).
	direct := h.Algorithm == string(jose.DIRECT) && h.ExtraHeaders["enc"] == k.Algorithm
	idMatches := k.KeyID == "" || h.KeyID == "" || k.KeyID == h.KeyID
	useMatches := k.Use == "" || k.Use == use
	algorithmMatches := k.Algorithm == "" || k.Algorithm == h.Algorithm || direct
	if !idMatches || !useMatches || !algorithmMatches {
		return false
	}
	return len(k.operations) == 0 || slices.ContainsFunc(operations, func(op string) bool { return slices.Contains(k.operations, op) })
}
