package tlsconfig

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
)

// ParsedKeyPairs holds certificates with their keys, by a hash of the text and the passwords from which they were parsed. With
// them, a reload takes a third of the time for an ECDSA key pair, and far less for an RSA one.
type ParsedKeyPairs map[[sha256.Size]byte]*tls.Certificate

// ParsedKeyPairs returns the key pairs that f has loaded, for the Previous field of the next generation's loader.
func (f *FileLoader) ParsedKeyPairs() ParsedKeyPairs { return f.parsedKeyPairs }

// loadOrReuseKeyPair is like loadKeyPair, but parses the files only if f.Previous lacks their contents. It always reads them,
// because a file's size and times do not reveal every change.
func (f *FileLoader) loadOrReuseKeyPair(p KeyPair, passwords [][]byte) (*tls.Certificate, error) {
	chain, key := f.readKeyPair(p)
	if chain.err != nil || key.err != nil {
		return f.parseKeyPairFiles(chain, key, passwords)
	}
	hash := hashTexts(append([][]byte{chain.text, key.text}, passwords...))
	c := f.Previous[hash]
	if c == nil {
		var err error
		c, err = f.parseKeyPairFiles(chain, key, passwords)
		if err != nil {
			return nil, err
		}
	} else {
		f.warnIfChainIsOutsideValidity(p.Certificate, c)
	}
	if f.parsedKeyPairs == nil {
		f.parsedKeyPairs = ParsedKeyPairs{}
	}
	f.parsedKeyPairs[hash] = c
	return c, nil
}

func hashTexts(texts [][]byte) (hash [sha256.Size]byte) {
	digest := sha256.New()
	for _, text := range texts {
		digest.Write(binary.BigEndian.AppendUint64(nil, uint64(len(text))))
		digest.Write(text)
	}
	digest.Sum(hash[:0])
	return hash
}

// intermediate is a certificate that follows the leaf in a chain. Most chains have the same few.
type intermediate struct {
	der    []byte
	parsed *x509.Certificate // nil if crypto/x509 cannot parse it; it is still sent to clients
}

// intermediate returns the one copy of a certificate that all chains of f share.
func (f *FileLoader) intermediate(der []byte) intermediate {
	c, ok := f.intermediates[string(der)]
	if !ok {
		c.der = der
		c.parsed, _ = x509.ParseCertificate(der)
		if f.intermediates == nil {
			f.intermediates = map[string]intermediate{}
		}
		f.intermediates[string(der)] = c
	}
	return c
}
