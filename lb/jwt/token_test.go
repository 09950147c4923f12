package jwt

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/hmac"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/weir-lb/weir/config"
)

const claims = `{"sub":"bob"}`

// generateKeys returns a private key of each type.
func generateKeys(t testing.TB) map[string]any {
	t.Helper()
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]any{"RSA": rsaKey, "oct": []byte(strings.Repeat("k", 64))}
	for name, curve := range map[string]elliptic.Curve{"P-256": elliptic.P256(), "P-384": elliptic.P384(), "P-521": elliptic.P521()} {
		all[name], err = ecdsa.GenerateKey(curve, rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
	}
	_, all["Ed25519"], err = ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// publicKey returns the part of a key that belongs in a key set.
func publicKey(secret any) any {
	if s, ok := secret.(crypto.Signer); ok {
		return s.Public()
	}
	return secret
}

func keySet(t testing.TB, keys ...jose.JSONWebKey) *KeySet {
	t.Helper()
	text, err := json.Marshal(jose.JSONWebKeySet{Keys: keys})
	if err != nil {
		t.Fatal(err)
	}
	k, err := ParseKeySet(text)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func sign(t testing.TB, algorithm jose.SignatureAlgorithm, key any, text string) string {
	t.Helper()
	s, err := jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: key}, nil)
	if err != nil {
		t.Fatal(err)
	}
	signed, err := s.Sign([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	compact, err := signed.CompactSerialize()
	if err != nil {
		t.Fatal(err)
	}
	return compact
}

func algorithms() map[string][]jose.SignatureAlgorithm {
	return map[string][]jose.SignatureAlgorithm{
		"RSA": {jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512}, "oct": {jose.HS256, jose.HS384, jose.HS512},
		"P-256": {jose.ES256}, "P-384": {jose.ES384}, "P-521": {jose.ES512}, "Ed25519": {jose.EdDSA},
	}
}

// Each algorithm verifies with its own key and with no other.
func TestSigned(t *testing.T) {
	t.Parallel()
	all := generateKeys(t)
	for kind, list := range algorithms() {
		for _, algorithm := range list {
			text := sign(t, algorithm, all[kind], claims)
			for other := range all {
				opened, err := keySet(t, jose.JSONWebKey{Key: publicKey(all[other])}).Verify([]byte(text), config.JWTSigned)
				if (err == nil) != (other == kind) {
					t.Errorf("%s with a key of type %s: %v", algorithm, other, err)
				}
				if err == nil && string(opened.Claims) != claims {
					t.Errorf("%s: %s", algorithm, opened.Claims)
				}
			}
			if _, err := keySet(t, jose.JSONWebKey{Key: publicKey(all[kind])}).Verify([]byte(text[:len(text)-4]+"AAAA"), config.JWTSigned); err == nil {
				t.Errorf("%s: a forged signature was accepted", algorithm)
			}
		}
	}
}

func TestForgeries(t *testing.T) {
	t.Parallel()
	all := generateKeys(t)
	set := keySet(t, jose.JSONWebKey{Key: publicKey(all["RSA"])})
	part := base64.RawURLEncoding.EncodeToString
	none := part([]byte(`{"alg":"none"}`)) + "." + part([]byte(claims)) + "."
	der, err := x509.MarshalPKIXPublicKey(publicKey(all["RSA"]))
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"no signature":           none,
		"none in capitals":       strings.Replace(none, part([]byte(`{"alg":"none"}`)), part([]byte(`{"alg":"NONE"}`)), 1),
		"a public key as secret": sign(t, jose.HS256, der, claims),
		"nothing":                "",
		"two parts":              "a.b",
		"no claims":              sign(t, jose.RS256, all["RSA"], `"x"`),
		"null":                   sign(t, jose.RS256, all["RSA"], `null`),
		"a time that is none":    sign(t, jose.RS256, all["RSA"], `{"exp":"tomorrow"}`),
		"a time in quotes":       sign(t, jose.RS256, all["RSA"], `{"exp":"99999999999"}`),
	} {
		if _, err := set.Verify([]byte(text), config.JWTSigned); err == nil {
			t.Errorf("%s holds", name)
		}
	}
}

func TestKeyUsageRestrictions(t *testing.T) {
	t.Parallel()
	secret := []byte("fantasticjwt") // shorter than the standard requires
	h := func(header string) []byte {
		text := base64.RawURLEncoding.EncodeToString([]byte(header)) + "." + base64.RawURLEncoding.EncodeToString([]byte(claims))
		return []byte(text + "." + base64.RawURLEncoding.EncodeToString(mac(secret, text)))
	}
	for _, c := range []struct {
		key, header string
		holds       bool
	}{
		{`"kid":"1"`, `{"alg":"HS256","kid":"1"}`, true},
		{`"kid":"1"`, `{"alg":"HS256"}`, true},
		{`"kid":"1"`, `{"alg":"HS256","kid":"2"}`, false},
		{`"alg":"HS256"`, `{"alg":"HS256","kid":"2"}`, true},
		{`"alg":"HS512"`, `{"alg":"HS256"}`, false},
		{`"use":"sig"`, `{"alg":"HS256"}`, true},
		{`"use":"enc"`, `{"alg":"HS256"}`, false},
		{`"key_ops":["sign","verify"]`, `{"alg":"HS256"}`, true},
		{`"key_ops":[]`, `{"alg":"HS256"}`, true},
		{`"key_ops":["encrypt"]`, `{"alg":"HS256"}`, false},
		{`"key_ops":["sign"]`, `{"alg":"HS256"}`, false},
		{`"use":"sig"`, `{"alg":"HS256","crit":["x"],"x":1}`, false},
	} {
		one := `{"kty":"oct","k":"ZmFudGFzdGljand0",` + c.key + `}`
		for _, text := range []string{one, "\ufeff" + `{"keys":[{"kty":"secret of tomorrow"},{"kty":"OKP","crv":"X25519","x":"AA"},` + one + "]}\r\n"} {
			k, err := ParseKeySet([]byte(text))
			if err != nil {
				t.Fatal(err)
			}
			if _, err := k.Verify(h(c.header), config.JWTSigned); (err == nil) != c.holds {
				t.Errorf("%s, %s: %v", text, c.header, err)
			}
		}
	}
	for _, bad := range []string{
		"", "x", "[]", `{"kty":"oct","k":""}`, `{"keys":[{"kty":"RSA"}]}`, `{"keys":[{"kty":"oct"}]}`, `{"keys":[{}]}`, "\xff\xfe{\x00}\x00",
	} {
		if _, err := ParseKeySet([]byte(bad)); err == nil {
			t.Errorf("ParseKeySet accepted %q", bad)
		}
	}
}

func mac(secret []byte, text string) []byte {
	h := hmac.New(sha256.New, secret)
	h.Write([]byte(text))
	return h.Sum(nil)
}

func TestEncrypted(t *testing.T) {
	t.Parallel()
	all := generateKeys(t)
	shared := []byte(strings.Repeat("s", 32))
	set := keySet(t, jose.JSONWebKey{Key: all["RSA"]}, jose.JSONWebKey{Key: shared})
	for algorithm, key := range map[jose.KeyAlgorithm]any{
		jose.RSA_OAEP: publicKey(all["RSA"]), jose.RSA_OAEP_256: publicKey(all["RSA"]), jose.A256KW: shared, jose.A256GCMKW: shared, jose.DIRECT: shared,
	} {
		inner := sign(t, jose.RS256, all["RSA"], claims)
		for kind, text := range map[config.JWTType]string{config.JWTEncrypted: claims, config.JWTNested: inner} {
			e, err := jose.NewEncrypter(jose.A256GCM, jose.Recipient{Algorithm: algorithm, Key: key}, nil)
			if err != nil {
				t.Fatal(err)
			}
			jwe, err := e.Encrypt([]byte(text))
			if err != nil {
				t.Fatal(err)
			}
			compact, err := jwe.CompactSerialize()
			if err != nil {
				t.Fatal(err)
			}
			for as := range config.JWTNested + 1 {
				opened, err := set.Verify([]byte(compact), as)
				if (err == nil) != (as == kind) {
					t.Errorf("%s as %d, which is %d: %v", algorithm, as, kind, err)
				}
				if err == nil && (string(opened.Claims) != claims || string(opened.DecryptedPlaintext) != text) {
					t.Errorf("%s as %d: %s in %s", algorithm, as, opened.Claims, opened.DecryptedPlaintext)
				}
			}
		}
	}
}

func TestDirectEncryptionKeys(t *testing.T) {
	t.Parallel()
	secret := []byte(strings.Repeat("s", 16))
	e, err := jose.NewEncrypter(jose.A128GCM, jose.Recipient{Algorithm: jose.DIRECT, Key: secret}, nil)
	if err != nil {
		t.Fatal(err)
	}
	encrypted, err := e.Encrypt([]byte(claims))
	if err != nil {
		t.Fatal(err)
	}
	text, err := encrypted.CompactSerialize()
	if err != nil {
		t.Fatal(err)
	}
	for member, want := range map[string]bool{
		`"alg":"dir"`: true, `"alg":"A128GCM"`: true, `"alg":"A256GCM"`: false, `"alg":"A128KW"`: false,
		`"key_ops":["encrypt","decrypt"]`: true, `"key_ops":["verify"]`: false,
	} {
		keys, err := ParseKeySet([]byte(`{"kty":"oct","k":"` + base64.RawURLEncoding.EncodeToString(secret) + `",` + member + `}`))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := keys.Verify([]byte(text), config.JWTEncrypted); (err == nil) != want {
			t.Errorf("%s: %v", member, err)
		}
	}
}

func TestInvalidKeyIsSkipped(t *testing.T) {
	t.Parallel()
	secret := []byte(strings.Repeat("k", 32))
	valid := `{"kty":"oct","k":"` + base64.RawURLEncoding.EncodeToString(secret) + `"}`
	for _, invalid := range []string{
		`{"kty":"RSA","n":"AQAB","e":"AQAB","x5t":"AAAAAAAAAAAAAAAAAAAAAAAAAAA="}`, `{"kty":"RSA","n":"AQA=","e":"AQAB"}`,
		`{"kty":"EC","crv":"P-521","x":"AA","y":"AA"}`, `{"kty":"oct","k":"YQ","key_ops":"verify"}`, `{}`, `null`, `7`,
	} {
		keys, err := ParseKeySet([]byte(`{"keys":[` + invalid + "," + valid + "]}"))
		if err != nil {
			t.Errorf("%s: %v", invalid, err)
			continue
		}
		if _, err := keys.Verify([]byte(sign(t, jose.HS256, secret, claims)), config.JWTSigned); err != nil || len(keys.SkippedKeyErrors) != 1 {
			t.Errorf("%s: %v, skipped: %v", invalid, err, keys.SkippedKeyErrors)
		}
	}
}

func TestValidateTime(t *testing.T) {
	t.Parallel()
	secret := []byte(strings.Repeat("k", 32))
	set := keySet(t, jose.JSONWebKey{Key: secret})
	for _, c := range []struct {
		claims string
		at     int64
		leeway time.Duration
		holds  bool
	}{
		{`{}`, 1, 0, true},
		{`{"nbf":0}`, 1, 0, true}, {`{"nbf":-1}`, 1, 0, true}, {`{"exp":0}`, 1, 0, false}, {`{"exp":-1}`, 1, 0, false},
		{`{"exp":100}`, 99, 0, true}, {`{"exp":100}`, 100, 0, false}, {`{"exp":100}`, 104, 5 * time.Second, true}, {`{"exp":100}`, 105, 5 * time.Second, false},
		{`{"nbf":100.5}`, 100, 0, false}, {`{"nbf":100.5}`, 101, 0, true}, {`{"nbf":100}`, 95, 5 * time.Second, true}, {`{"nbf":1e2,"exp":2e2}`, 150, 0, true},
	} {
		for range 2 { // the second run hits the cache
			opened, err := set.Verify([]byte(sign(t, jose.HS256, secret, c.claims)), config.JWTSigned)
			if err != nil {
				t.Fatal(err)
			}
			if err := opened.ValidateTime(time.Unix(c.at, 0), c.leeway); (err == nil) != c.holds {
				t.Errorf("%s at %d: %v", c.claims, c.at, err)
			}
		}
	}
}

func TestLookupJSON(t *testing.T) {
	t.Parallel()
	const object = `{"sub":"b\u00f6b","n":12.50,"yes":true,"no":null,"list":["a",1,{"x":2},["b","c"]],"info":{"e-mail":"a@b","job title":"x"},"givenName":"B"}`
	for path, want := range map[string]string{
		"sub": "böb", "n": "12.50", "yes": "true", "no": "-", "list": "a,1,b,c", "info": "-", "info/e-mail": "a@b", "info/job title": "x",
		"info/none": "-", "sub/x": "-", "none": "-", "givenName": "B", "givenname": "-",
	} {
		got, ok := LookupJSON([]byte(object), strings.Split(path, "/")...)
		if !ok {
			got = []byte("-")
		}
		if string(got) != want {
			t.Errorf("%s: %q, want %q", path, got, want)
		}
	}
	if got, _ := LookupJSONFold([]byte(object), "givenname"); string(got) != "B" {
		t.Errorf("%q", got)
	}
	if got := DecodeTokenSegment([]byte("eyJhIjoxfQ.eyJiIjoyfQ.x"), 1); string(got) != `{"b":2}` {
		t.Errorf("%q", got)
	}
}

func FuzzOpen(f *testing.F) {
	secret := []byte(strings.Repeat("k", 32))
	set := keySet(f, jose.JSONWebKey{Key: secret})
	right := sign(f, jose.HS256, secret, claims)
	for _, text := range []string{right, right + ".", "a.b.c", "..", "....", "eyJhbGciOiJkaXIiLCJlbmMiOiJBMjU2R0NNIn0..a.b.c", "eyJhbGciOiJub25lIn0.e30."} {
		f.Add([]byte(text), uint8(0))
	}
	// The last base64 character of a part may have unused bits.
	decodeParts := func(text string) (all string) {
		for part := range strings.SplitSeq(text, ".") {
			b, _ := base64.RawURLEncoding.DecodeString(part) // anything that Verify accepts can be decoded
			all += string(b) + "."
		}
		return all
	}
	f.Fuzz(func(t *testing.T, text []byte, kind uint8) {
		LookupJSON(DecodeTokenSegment(text, 1), "a")
		if _, err := set.Verify(text, config.JWTType(kind%3)); err == nil && decodeParts(string(text)) != decodeParts(right) {
			t.Errorf("%q holds", text)
		}
	})
}

func FuzzParseKeys(f *testing.F) {
	for _, text := range []string{
		`{"keys":[{"kty":"oct","k":"ZmFudGFzdGljand0","kid":"0001"}]}`,
		`{"kty":"RSA","n":"AQAB","e":"AQAB"}`,
		`{"kty":"EC","crv":"P-256","x":"AA","y":"AA"}`,
		"{",
		`{"keys":null}`,
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		k, err := ParseKeySet(text)
		if err != nil {
			return
		}
		if _, err := k.Verify([]byte("eyJhbGciOiJub25lIn0.e30."), config.JWTSigned); err == nil {
			t.Error("an unsigned token was accepted")
		}
	})
}

func BenchmarkVerify(b *testing.B) {
	all := generateKeys(b)
	for _, kind := range []string{"RSA", "P-256", "oct"} {
		algorithm := algorithms()[kind][0]
		text := []byte(sign(b, algorithm, all[kind], claims))
		set := keySet(b, jose.JSONWebKey{Key: publicKey(all[kind])})
		b.Run(fmt.Sprintf("%s again", algorithm), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := set.Verify(text, config.JWTSigned); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
