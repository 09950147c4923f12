package tlsconfig

import (
	"bytes"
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
func decodePEMBlocks(file []byte) ([]*pem.Block, error) {
	const begin = "-----BEGIN "
	// A chain is often concatenated from files, each with its own byte-order mark.
	text := bytes.ReplaceAll(config.NormalizeFileText(file), []byte("\ufeff"+begin), []byte(begin))
	if err := config.CheckDecodedText(file, text); err != nil {
		return nil, err
	}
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
	text = config.NormalizeFileText(text)
	at := bytes.Index(text, []byte("-----BEGIN"))
	switch {
	case len(ascii.TrimSpace(text)) == 0:
		return ": the file is empty"
	case at < 0:
		return ": the file is not in PEM format (no -----BEGIN line); convert DER or PKCS#12 with openssl"
	}
	return fmt.Sprintf(": the -----BEGIN marker in line %d must be on a line of its own", 1+bytes.Count(text[:at], []byte("\n")))
}

// isDERSequence reports whether der is exactly one DER SEQUENCE.
func isDERSequence(der []byte) bool {
	var outer asn1.RawValue
	rest, err := asn1.Unmarshal(der, &outer)
	return err == nil && len(rest) == 0 && outer.Tag == asn1.TagSequence && outer.IsCompound
}
