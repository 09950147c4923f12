package control

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"strings"
)

// asciiText returns a file of ASCII characters without byte-order marks, and converted from UTF-16, which PowerShell writes.
func asciiText(file []byte) string {
	for _, extra := range []string{"\x00", "\xef\xbb\xbf", "\xff\xfe", "\xfe\xff"} {
		file = bytes.ReplaceAll(file, []byte(extra), nil)
	}
	return string(file)
}

// ParseToken returns the bearer token in a file or a variable. Its errors do not quote the text.
func ParseToken(text []byte) (string, error) {
	token := strings.TrimSpace(asciiText(text))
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

// ParseCAs returns the certificates in a PEM or DER file.
func ParseCAs(file []byte) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	if c, err := x509.ParseCertificate(file); err == nil {
		pool.AddCert(c)
		return pool, nil
	}
	var text []byte
	for line := range strings.FieldsFuncSeq(asciiText(file), func(r rune) bool { return r == '\r' || r == '\n' }) {
		text = append(text, strings.TrimSpace(line)+"\n"...)
	}
	if !pool.AppendCertsFromPEM(text) {
		return nil, errors.New(`it has no certificate; one begins with "-----BEGIN CERTIFICATE-----"`)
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
