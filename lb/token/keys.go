// Package token opens JSON Web Tokens (RFC 7519) by sets of keys (RFC 7517).
package token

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

// Keys are those of one set. They remember the tokens that they opened last.
type Keys struct {
	Skipped []error // why keys of the set are unusable, for the log

	list   []key
	opened [1024]atomic.Pointer[opened] // by the head of the digest
}

// key is a JSON Web Key with its "key_ops", which package jose drops.
type key struct {
	jose.JSONWebKey
	operations []string
}

type opened struct {
	digest [sha256.Size]byte // of the token and its type
	token  *Token
}

// ParseKeys reads a set of keys, or a single key. Keys of an unknown type and
// invalid keys are skipped (RFC 7517, 5), unless no valid key is left.
func ParseKeys(text []byte) (*Keys, error) {
	plain, err := config.PlainText(text)
	if err != nil {
		return nil, err
	}
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.Unmarshal(plain, &set); err != nil {
		return nil, fmt.Errorf("this is no set of JSON Web Keys: %w", err)
	}
	if set.Keys == nil {
		set.Keys = []json.RawMessage{plain}
	}
	k := &Keys{}
	for i, raw := range set.Keys {
		switch key, err := parseKey(raw); {
		case err == nil:
			k.list = append(k.list, key)
		case !errors.Is(err, jose.ErrUnsupportedKeyType):
			k.Skipped = append(k.Skipped, fmt.Errorf("key %d of the set cannot be used: %w", i+1, err))
		}
	}
	if len(k.list) == 0 && len(k.Skipped) > 0 {
		return nil, k.Skipped[0]
	}
	return k, nil
}

func parseKey(raw []byte) (k key, err error) {
	if err := k.UnmarshalJSON(raw); err != nil {
		return k, err
	}
	if secret, ok := k.Key.([]byte); ok && len(secret) == 0 {
		return k, errors.New("the secret is empty")
	}
	var extra struct {
		Operations []string `json:"key_ops"`
	}
	err = json.Unmarshal(raw, &extra)
	k.operations = extra.Operations
	return k, err
}

// errNoKey is told of a token that none of the keys fits.
var errNoKey = errors.New("no key of the set fits it")

// Open returns a token if one of the keys has signed it, or opens it.
func (k *Keys) Open(text []byte, kind config.JWTType) (*Token, error) {
	sum := sha256.Sum256(text)
	sum[0] ^= byte(kind)
	place := &k.opened[(int(sum[1])<<8|int(sum[2]))%len(k.opened)]
	if o := place.Load(); o != nil && o.digest == sum {
		return o.token, nil
	}
	t, err := k.open(string(text), kind)
	if err == nil {
		place.Store(&opened{sum, t})
	}
	return t, err
}

func (k *Keys) open(text string, kind config.JWTType) (*Token, error) {
	t := &Token{}
	if kind != config.JWTSigned {
		inner, err := k.decrypt(text)
		if err != nil {
			return nil, err
		}
		t.Inner, t.Claims, text = inner, inner, string(inner)
	}
	if kind != config.JWTEncrypted {
		var err error
		if t.Claims, err = k.verify(text); err != nil {
			return nil, err
		}
	}
	return t, t.readTimes()
}

// verify returns the payload of a signed token. "none" is no algorithm here, and
// an algorithm that the type of a key does not fit never counts.
func (k *Keys) verify(text string) ([]byte, error) {
	signed, err := jose.ParseSignedCompact(text, []jose.SignatureAlgorithm{
		jose.HS256, jose.HS384, jose.HS512, jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512,
		jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
	})
	if err != nil {
		return nil, err
	}
	for i := range k.list {
		key := &k.list[i]
		if !key.fits(&signed.Signatures[0].Header, "sig", "verify") {
			continue
		}
		if payload, err := signed.Verify(verifying(key)); err == nil {
			return payload, nil
		}
	}
	return nil, errNoKey
}

// verifying returns what a signature is verified by. A secret that is shorter than
// the standard asks is filled up with zeros, which HMAC does anyway.
func verifying(key *key) any {
	if secret, ok := key.Key.([]byte); ok {
		return append(bytes.Clone(secret), make([]byte, max(sha512.Size-len(secret), 0))...)
	}
	return key.Public()
}

// decrypt returns what an encrypted token holds.
func (k *Keys) decrypt(text string) ([]byte, error) {
	sealed, err := jose.ParseEncryptedCompact(text, []jose.KeyAlgorithm{
		jose.A128KW, jose.A192KW, jose.A256KW, jose.A128GCMKW, jose.A192GCMKW, jose.A256GCMKW, jose.DIRECT, jose.RSA_OAEP, jose.RSA_OAEP_256,
	}, []jose.ContentEncryption{
		jose.A128CBC_HS256, jose.A192CBC_HS384, jose.A256CBC_HS512, jose.A128GCM, jose.A192GCM, jose.A256GCM,
	})
	if err != nil {
		return nil, err
	}
	for i := range k.list {
		if key := &k.list[i]; key.fits(&sealed.Header, "enc", "decrypt", "unwrapKey") {
			if inner, err := sealed.Decrypt(key.Key); err == nil {
				return inner, nil
			}
		}
	}
	return nil, errNoKey
}

// fits reports whether k may be the key that a header names, for this use and one of these operations.
func (k *key) fits(h *jose.Header, use string, operations ...string) bool {
	// A key for direct encryption is usually marked with the content encryption algorithm (RFC 7520, 5.6).
	direct := h.Algorithm == string(jose.DIRECT) && h.ExtraHeaders["enc"] == k.Algorithm
	return (k.KeyID == "" || h.KeyID == "" || k.KeyID == h.KeyID) &&
		(k.Use == "" || k.Use == use) &&
		(k.Algorithm == "" || k.Algorithm == h.Algorithm || direct) &&
		(len(k.operations) == 0 || slices.ContainsFunc(operations, func(op string) bool { return slices.Contains(k.operations, op) }))
}
