package tlsconfig

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

// decodePEMBlocks returns the PEM blocks in text, ignoring anything between them. As in OpenSSL, a truncated or corrupt
// block is an error, so that part of a bundle is not mistaken for all of it.
func decodePEMBlocks(text []byte) ([]*pem.Block, error) {
	text, err := config.NormalizeFileText(text)
	if err != nil {
		return nil, err
	}
	const begin = "-----BEGIN "
	var list []*pem.Block
	for line := 1; len(text) > 0; line++ {
		next := bytes.IndexByte(text, '\n') + 1
		if next == 0 {
			next = len(text)
		}
		if !bytes.HasPrefix(text, []byte(begin)) {
			text = text[next:]
			continue
		}
		segment := text // the text from this BEGIN line up to the next one
		if end := bytes.Index(text[next:], []byte("\n"+begin)); end >= 0 {
			segment = text[:next+end+1]
		}
		block, _ := pem.Decode(segment)
		if block == nil {
			return nil, fmt.Errorf("%s: the PEM block at line %d is truncated or malformed", reasonBadEndLine, line)
		}
		list = append(list, block)
		line += bytes.Count(segment, []byte("\n")) - 1
		text = text[len(segment):]
	}
	return list, nil
}

// wrongContentHint describes what a file contains instead of the wanted PEM block. The result is appended to an OpenSSL
// message.
func wrongContentHint(wanted string, text []byte, found []*pem.Block) string {
	if len(found) > 0 {
		var kinds []string
		for _, b := range found {
			kinds = append(kinds, b.Type)
		}
		return fmt.Sprintf(": the file contains no %s, only %s", wanted, strings.Join(slices.Compact(kinds), ", "))
	}
	if form, convert := detectBinaryFormat(text); form != "" {
		return fmt.Sprintf(": the file is in %s format, not PEM; convert it with \"openssl %s\"", form, convert)
	}
	at := bytes.Index(text, []byte("-----BEGIN"))
	switch {
	case len(ascii.TrimSpace(text)) == 0:
		return ": the file is empty"
	case at < 0:
		return ": the file is not in PEM format (no -----BEGIN line)"
	}
	return fmt.Sprintf(": the -----BEGIN marker in line %d must be on a line of its own", 1+bytes.Count(text[:at], []byte("\n")))
}

// detectBinaryFormat recognizes formats that are often supplied instead of PEM. It returns the format and the openssl
// command that converts it.
func detectBinaryFormat(text []byte) (form, convert string) {
	if _, err := x509.ParseCertificate(text); err == nil {
		return "DER", "x509 -inform DER"
	}
	if _, err := x509.ParseRevocationList(text); err == nil {
		return "DER", "crl -inform DER"
	}
	for _, kind := range []string{"RSA PRIVATE KEY", "EC PRIVATE KEY", "PRIVATE KEY"} {
		if _, err := parseDERKey(kind, text); err == nil {
			return "DER", "pkey -inform DER"
		}
	}
	if rest, ok := parseDERSequence(text); ok {
		var version int
		if _, err := asn1.Unmarshal(rest, &version); err == nil && version == 3 {
			return "PKCS#12", "pkcs12 -nodes"
		}
		return "DER", "asn1parse -inform DER"
	}
	return "", ""
}

// parseDERSequence returns the contents of text if it is exactly one DER SEQUENCE.
func parseDERSequence(text []byte) ([]byte, bool) {
	var outer asn1.RawValue
	rest, err := asn1.Unmarshal(text, &outer)
	return outer.Bytes, err == nil && len(rest) == 0 && outer.Tag == asn1.TagSequence && outer.IsCompound
}
