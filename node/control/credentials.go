package control

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"strings"

	"github.com/weir-lb/weir/config"
)

// ParseToken returns the bearer token in a file or a variable. Its errors do not quote the text.
func ParseToken(text []byte) (string, error) {
	token := strings.TrimSpace(string(config.DecodeText(text)))
	switch {
	case token == "":
		return "", errors.New("it is empty")
	case strings.ContainsAny(token, " \t\r\n"):
		return "", errors.New(`it has several words or lines; it must hold only the token that "weir token create" printed`)
	case strings.ContainsFunc(token, func(r rune) bool { return r < '!' || r > '~' || r == '"' || r == '\'' }):
		return "", errors.New(`it has a quote, an invisible character or one that is not ASCII; copy the token again`)
	}
	return token, nil
}

// ParseCAs returns the certificates in a PEM file.
func ParseCAs(file []byte) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(config.NormalizeFileText(file)) {
		return nil, errors.New(`it has no PEM certificate; one begins with the unindented line "-----BEGIN CERTIFICATE-----"`)
	}
	return pool, nil
}

// ParsePin returns sha256:HEX in the form of identity.Pin. Its error does not quote the text, which may be a token in the wrong place.
func ParsePin(text string) (string, error) {
	pin := strings.ToLower(strings.TrimSpace(text))
	digits, hasPrefix := strings.CutPrefix(pin, "sha256:")
	hash, err := hex.DecodeString(digits)
	if !hasPrefix || err != nil || len(hash) != sha256.Size {
		return "", errors.New(`invalid pin: want "sha256:" and 64 hexadecimal digits, as "weir cluster identity" prints them`)
	}
	return pin, nil
}
