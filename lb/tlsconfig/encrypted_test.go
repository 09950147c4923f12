package tlsconfig

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"testing"
)

// TestEncryptedKeyWithMisplacedAlgorithm checks that a supported algorithm in the wrong role is an error, not a panic.
func TestEncryptedKeyWithMisplacedAlgorithm(t *testing.T) {
	algorithm := func(oid asn1.ObjectIdentifier, params ...any) pkix.AlgorithmIdentifier {
		der, err := asn1.Marshal(params[0])
		if len(params) > 1 {
			der, err = asn1.Marshal(params)
		}
		if err != nil {
			t.Fatal(err)
		}
		return pkix.AlgorithmIdentifier{Algorithm: oid, Parameters: asn1.RawValue{FullBytes: der}}
	}
	aes := algorithm(asn1.ObjectIdentifier{2, 16, 840, 1, 101, 3, 4, 1, 2}, make([]byte, 16))
	pbkdf2 := algorithm(asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 12}, []byte("salt"), 1, aes)
	for name, scheme := range map[string]pkix.AlgorithmIdentifier{
		"cipher as scheme": aes,
		"cipher as hash":   algorithm(asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 13}, pbkdf2, aes),
	} {
		der, err := asn1.Marshal([]any{scheme, make([]byte, 16)})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := decryptPKCS8(der, []byte("password")); !errors.Is(err, errMalformedKey) {
			t.Errorf("%s: got error %v, want %v", name, err, errMalformedKey)
		}
	}
}
