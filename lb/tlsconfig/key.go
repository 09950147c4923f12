package tlsconfig

import (
	"crypto"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"strings"
)

// parseKey returns the first private key in PEM data.
func parseKey(text []byte, passwords [][]byte) (crypto.Signer, error) {
	list, err := decodePEMBlocks(text)
	if err != nil {
		return nil, err
	}
	for _, block := range list {
		switch {
		case block.Type == "ENCRYPTED PRIVATE KEY":
			return decryptWithPasswords(passwords, func(password []byte) (any, error) { return decryptPKCS8(block.Bytes, password) })
		case !strings.HasSuffix(block.Type, "PRIVATE KEY"):
			continue // skip other blocks, such as certificates and EC PARAMETERS
		case strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED"):
			return decryptWithPasswords(passwords, func(password []byte) (any, error) { return decryptLegacyPEM(block, password) })
		}
		return asSigner(parseDERKey(block.Type, block.Bytes))
	}
	return nil, errors.New(reasonUnsupported + ":No supported data to decode. Input type: PEM" + wrongContentHint("private key", text, list))
}

func parseDERKey(kind string, der []byte) (any, error) {
	switch kind {
	case "RSA PRIVATE KEY":
		return x509.ParsePKCS1PrivateKey(der)
	case "EC PRIVATE KEY":
		return x509.ParseECPrivateKey(der)
	case "PRIVATE KEY":
		key, err := x509.ParsePKCS8PrivateKey(der)
		if _, signs := key.(crypto.Signer); err != nil || !signs {
			return key, keyParseError(der, err)
		}
		return key, nil
	case "DSA PRIVATE KEY":
		return nil, unsupportedKeyTypeError("DSA")
	}
	return nil, fmt.Errorf("%s:%s", reasonUnsupported, kind)
}

// asSigner converts a parsed key to a crypto.Signer, rejecting keys that cannot sign.
func asSigner(key any, err error) (crypto.Signer, error) {
	if err != nil {
		return nil, err
	}
	s, ok := key.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("%s:%T", reasonUnsupported, key)
	}
	return s, nil
}

// firstDERElement returns the first DER element of der, or all of der if it is malformed.
func firstDERElement(der []byte) []byte {
	var first asn1.RawValue
	if _, err := asn1.Unmarshal(der, &first); err != nil {
		return der // the certificate parser reports the error
	}
	return first.FullBytes
}
