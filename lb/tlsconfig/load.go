package tlsconfig

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
)

// KeyPair names the files of a certificate chain and its private key, which may be the same file. Either field may
// instead hold inline PEM after the prefix "data:".
type KeyPair struct {
	Certificate string
	Key         string
}

// Resolve returns p with prefix prepended to relative file names.
func (p KeyPair) Resolve(prefix string) KeyPair {
	for _, name := range []*string{&p.Certificate, &p.Key} {
		if !strings.HasPrefix(*name, "data:") && !strings.HasPrefix(*name, config.ManagedCertPrefix) && !filepath.IsAbs(*name) {
			*name = prefix + *name
		}
	}
	return p
}

// loadKeyPair reads a certificate chain, leaf first, and its key in PKCS#1, PKCS#8 or SEC1 form. If the key is encrypted, the
// passwords are tried in order. Errors use nginx's wording and identify the file.
func (f *FileLoader) loadKeyPair(p KeyPair, passwords [][]byte) (*tls.Certificate, error) {
	chain, key := f.readKeyPair(p)
	return f.parseKeyPairFiles(chain, key, passwords)
}

// pemFile is the result of reading a file or inline data.
type pemFile struct {
	name string
	text []byte
	err  error
}

func (f *FileLoader) readPEMFile(name string) pemFile {
	text, err := f.readPEM(name)
	return pemFile{name: name, text: text, err: err}
}

// readKeyPair reads a chain and, if that succeeds, its key.
func (f *FileLoader) readKeyPair(p KeyPair) (chain, key pemFile) {
	chain = f.readPEMFile(p.Certificate)
	if chain.err == nil {
		key = f.readPEMFile(p.Key)
	}
	return chain, key
}

func (f *FileLoader) parseKeyPairFiles(chainFile, keyFile pemFile, passwords [][]byte) (*tls.Certificate, error) {
	c, err := parseChainFile(chainFile)
	if err != nil {
		return nil, &FileError{chainFile.name, err}
	}
	key, err := parseKeyFile(keyFile, passwords)
	if err != nil {
		return nil, &FileError{keyFile.name, err}
	}
	if err := checkKeyMatches(c.Leaf, key); err != nil {
		return nil, &FileError{
			keyFile.name,
			opensslError(fmt.Sprintf("SSL_CTX_use_PrivateKey(%q)", displayName(keyFile.name)), err.Error()+chainOrderHint(key, c.Certificate)),
		}
	}
	c.PrivateKey = throttleIfRSA(key, f.RSALimiter)
	for i := 1; i < len(c.Certificate); i++ {
		c.Certificate[i] = f.intermediate(c.Certificate[i]).der
	}
	f.warnIfChainIsOutsideValidity(chainFile.name, c)
	return c, nil
}

func (f *FileLoader) warnIfChainIsOutsideValidity(name string, c *tls.Certificate) {
	f.warnIfOutsideValidity(fmt.Sprintf("certificate %q", displayName(name)), c.Leaf)
	for i, der := range c.Certificate[1:] {
		if next := f.intermediate(der).parsed; next != nil {
			f.warnIfOutsideValidity(fmt.Sprintf("certificate %d of %q", i+2, displayName(name)), next)
		}
	}
}

// chainOrderHint returns a hint for the error message if key belongs to a certificate other than the first in the
// chain.
func chainOrderHint(key crypto.Signer, chain [][]byte) string {
	for i, der := range chain {
		if c, err := x509.ParseCertificate(der); err == nil && checkKeyMatches(c, key) == nil {
			return fmt.Sprintf(": the key matches certificate %d of the chain; move that certificate to the top of the file", i+1)
		}
	}
	return ""
}

// warnIfOutsideValidity warns if c has expired or is not yet valid.
func (f *FileLoader) warnIfOutsideValidity(what string, c *x509.Certificate) {
	if err := CheckValidity(what, c, time.Now()); err != nil {
		f.warn("%v", err)
	}
}

// parseChainFile parses a certificate chain. Only the leaf must be parsable by crypto/x509.
func parseChainFile(file pemFile) (*tls.Certificate, error) {
	fail := func(call, reason string) (*tls.Certificate, error) {
		return nil, fmt.Errorf("cannot load certificate %q: %w", displayName(file.name), opensslError(call, reason))
	}
	if file.err != nil {
		return fail("BIO_new_file()", readErrorReason(file.err))
	}
	list, err := decodePEMBlocks(file.text)
	if err != nil {
		return fail("PEM_read_bio_X509()", err.Error())
	}
	c := &tls.Certificate{Certificate: certificateDERs(list)}
	if len(c.Certificate) == 0 {
		return fail("PEM_read_bio_X509_AUX()", reasonNoStartLine+":Expecting: TRUSTED CERTIFICATE"+wrongContentHint("certificate", file.text, list))
	}
	c.Leaf, err = x509.ParseCertificate(c.Certificate[0])
	if err != nil {
		return fail("PEM_read_bio_X509()", fmt.Sprintf("cannot parse the first certificate in the file: %v", certificateParseError(c.Certificate[0], err)))
	}
	for i, der := range c.Certificate {
		if !isDERSequence(der) {
			return fail("PEM_read_bio_X509()", fmt.Sprintf("certificate %d is malformed", i+1))
		}
	}
	return c, nil
}

func parseKeyFile(file pemFile, passwords [][]byte) (crypto.Signer, error) {
	if file.err != nil {
		return nil, fmt.Errorf("cannot load certificate key %q: %w", displayName(file.name), opensslError("BIO_new_file()", readErrorReason(file.err)))
	}
	key, err := parseKey(file.text, passwords)
	if err != nil {
		return nil, fmt.Errorf("cannot load certificate key %q: %w", displayName(file.name), opensslError("PEM_read_bio_PrivateKey()", err.Error()))
	}
	return key, nil
}

// displayName returns a file name for messages, hiding inline certificates and keys.
func displayName(name string) string {
	if strings.HasPrefix(name, "data:") {
		return "data:"
	}
	return config.RedactPrivateKeys(name) // a variable may hold a key without the prefix
}

func certificateDERs(list []*pem.Block) [][]byte {
	var found [][]byte
	for _, block := range list {
		switch block.Type {
		case "CERTIFICATE", "X509 CERTIFICATE":
			found = append(found, block.Bytes)
		case "TRUSTED CERTIFICATE": // OpenSSL appends its trust settings to the certificate
			found = append(found, firstDERElement(block.Bytes))
		}
	}
	return found
}

func checkKeyMatches(leaf *x509.Certificate, key crypto.Signer) error {
	if reflect.TypeOf(leaf.PublicKey) != reflect.TypeOf(key.Public()) {
		return errors.New(reasonKeyTypeMismatch)
	}
	public, ok := leaf.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	if !ok || !public.Equal(key.Public()) {
		return errors.New(reasonKeyMismatch)
	}
	return nil
}

// loadPasswords returns the lines of an ssl_password_file, which may be a named pipe. It skips empty lines, since an
// empty password encrypts nothing.
func (f *FileLoader) loadPasswords(file string) ([][]byte, error) {
	text, err := f.Read(file)
	if err != nil {
		return nil, openError(file, err)
	}
	text = config.NormalizeFileText(text)
	var list [][]byte
	for line := range bytes.Lines(text) {
		line = bytes.TrimRight(line, "\r\n")
		if len(line) > 4096 {
			return nil, fmt.Errorf("too long line in %q", file)
		}
		if len(line) > 0 {
			list = append(list, line)
		}
	}
	return list, nil
}
