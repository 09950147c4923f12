package tlsconfig

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"math/big"
)

// unsupportedKeyTypeError names an unsupported key type.
type unsupportedKeyTypeError string

func (e unsupportedKeyTypeError) Error() string {
	return fmt.Sprintf("%s: key type %s is not supported; use an RSA key, or an ECDSA key generated with "+
		`"openssl ecparam -name prime256v1 -genkey -noout"`, reasonUnsupported, string(e))
}

// unsupportedKeyType returns the name of a key type that OpenSSL supports and crypto/x509 does not, or "" for any
// other.
func unsupportedKeyType(a pkix.AlgorithmIdentifier) string {
	const ecdsa = "1.2.840.10045.2.1"
	id := a.Algorithm.String()
	if id == ecdsa {
		var curve asn1.ObjectIdentifier
		if _, err := asn1.Unmarshal(a.Parameters.FullBytes, &curve); err != nil {
			return ""
		}
		id = curve.String()
	}
	return map[string]string{
		"1.2.840.113549.1.1.10":   "RSA-PSS",
		"1.2.840.10040.4.1":       "DSA",
		"1.3.101.110":             "X25519",
		"1.3.101.111":             "X448",
		"1.3.101.113":             "Ed448",
		"2.16.840.1.101.3.4.3.17": "ML-DSA-44",
		"2.16.840.1.101.3.4.3.18": "ML-DSA-65",
		"2.16.840.1.101.3.4.3.19": "ML-DSA-87",
		"1.3.132.0.10":            "ECDSA on secp256k1",
		"1.3.36.3.3.2.8.1.1.7":    "ECDSA on brainpoolP256r1",
		"1.3.36.3.3.2.8.1.1.11":   "ECDSA on brainpoolP384r1",
		"1.3.36.3.3.2.8.1.1.13":   "ECDSA on brainpoolP512r1",
		"1.2.156.10197.1.301":     "SM2",
	}[id]
}

// keyParseError returns an unsupportedKeyTypeError if the key type is why a PKCS#8 key failed to parse, and err
// otherwise.
func keyParseError(der []byte, err error) error {
	var key struct {
		Version   int
		Algorithm pkix.AlgorithmIdentifier
	}
	if _, parseErr := asn1.Unmarshal(der, &key); parseErr == nil && unsupportedKeyType(key.Algorithm) != "" {
		return unsupportedKeyTypeError(unsupportedKeyType(key.Algorithm))
	}
	return err
}

// certificateParseError is like keyParseError for a certificate's public key.
func certificateParseError(der []byte, err error) error {
	var certificate struct {
		Body struct {
			Version                   int `asn1:"optional,explicit,default:0,tag:0"`
			Serial                    *big.Int
			Signature                 pkix.AlgorithmIdentifier
			Issuer, Validity, Subject asn1.RawValue
			Key                       struct{ Algorithm pkix.AlgorithmIdentifier }
		}
	}
	if _, parseErr := asn1.Unmarshal(der, &certificate); parseErr == nil && unsupportedKeyType(certificate.Body.Key.Algorithm) != "" {
		return unsupportedKeyTypeError(unsupportedKeyType(certificate.Body.Key.Algorithm))
	}
	return err
}
