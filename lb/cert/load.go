package cert

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
)

// Pair names the files of a certificate with its chain and of its private key. Instead of a file name either may hold the PEM
// text itself after the prefix "data:". Both may be the same file.
type Pair struct {
	Certificate string
	Key         string
}

// Load reads a certificate chain, leaf first, and its key, which may be in PKCS#1, PKCS#8 or SEC1 form, plain or encrypted.
// The passwords are tried in order on an encrypted key. Errors have nginx's wording and tell which file is at fault.
func Load(p Pair, passwords [][]byte) (*tls.Certificate, error) { return new(Files).load(p, passwords) }

func (f *Files) load(p Pair, passwords [][]byte) (*tls.Certificate, error) {
	c, err := f.loadChain(p.Certificate)
	if err != nil {
		return nil, &FileError{p.Certificate, err}
	}
	key, err := f.loadKey(p.Key, passwords)
	if err != nil {
		return nil, &FileError{p.Key, err}
	}
	if err := match(c.Leaf, key); err != nil {
		return nil, &FileError{p.Key, failed(fmt.Sprintf("SSL_CTX_use_PrivateKey(%q)", shown(p.Key)), err.Error()+ownerOf(key, c.Certificate))}
	}
	c.PrivateKey = inTurn(key, f.Turns)
	f.warnOfDates(fmt.Sprintf("certificate %q", shown(p.Certificate)), c.Leaf)
	for i, der := range c.Certificate[1:] {
		if next, err := x509.ParseCertificate(der); err == nil { // else it is the clients' to understand
			f.warnOfDates(fmt.Sprintf("certificate %d of %q", i+2, shown(p.Certificate)), next)
		}
	}
	return c, nil
}

// ownerOf tells to which certificate of a chain a key belongs that is not the first one's.
func ownerOf(key crypto.Signer, chain [][]byte) string {
	for i, der := range chain {
		if c, err := x509.ParseCertificate(der); err == nil && match(c, key) == nil {
			return fmt.Sprintf(": the key is that of certificate %d of the chain, which has to be the first", i+1)
		}
	}
	return ""
}

// warnOfDates tells of a certificate that clients refuse for its time.
func (f *Files) warnOfDates(what string, c *x509.Certificate) {
	switch now := time.Now(); {
	case now.After(c.NotAfter):
		f.warn("%s has expired: it was valid until %s", what, timeText(c.NotAfter))
	case now.Before(c.NotBefore):
		f.warn("%s is not valid yet: it is from %s on", what, timeText(c.NotBefore))
	}
}

// loadChain reads a certificate and those that follow it, of which only the first needs to be understood here.
func (f *Files) loadChain(name string) (*tls.Certificate, error) {
	fail := func(call, reason string) (*tls.Certificate, error) {
		return nil, fmt.Errorf("cannot load certificate %q: %w", shown(name), failed(call, reason))
	}
	text, err := f.readPEM(name)
	if err != nil {
		return fail("BIO_new_file()", readReason(err))
	}
	list, err := blocks(text)
	if err != nil {
		return fail("PEM_read_bio_X509()", err.Error())
	}
	c := &tls.Certificate{Certificate: certificatesOf(list)}
	if len(c.Certificate) == 0 {
		return fail("PEM_read_bio_X509_AUX()", noStartLine+":Expecting: TRUSTED CERTIFICATE"+insteadOf("certificate", text, list))
	}
	if c.Leaf, err = x509.ParseCertificate(c.Certificate[0]); err != nil {
		return fail("PEM_read_bio_X509()", fmt.Sprintf("certificate 1: %v", certificateFault(c.Certificate[0], err)))
	}
	for i, der := range c.Certificate {
		if _, ok := sequence(der); !ok {
			return fail("PEM_read_bio_X509()", fmt.Sprintf("certificate %d is damaged", i+1))
		}
	}
	return c, nil
}

func (f *Files) loadKey(name string, passwords [][]byte) (crypto.Signer, error) {
	text, err := f.readPEM(name)
	if err != nil {
		return nil, fmt.Errorf("cannot load certificate key %q: %w", shown(name), failed("BIO_new_file()", readReason(err)))
	}
	key, err := parseKey(text, passwords)
	if err != nil {
		return nil, fmt.Errorf("cannot load certificate key %q: %w", shown(name), failed("PEM_read_bio_PrivateKey()", err.Error()))
	}
	return key, nil
}

// shown keeps inline certificates and keys out of messages.
func shown(name string) string {
	if strings.HasPrefix(name, "data:") {
		return "data:"
	}
	return name
}

// certificatesOf returns the certificates among PEM blocks.
func certificatesOf(list []*pem.Block) [][]byte {
	var found [][]byte
	for _, block := range list {
		switch block.Type {
		case "CERTIFICATE", "X509 CERTIFICATE":
			found = append(found, block.Bytes)
		case "TRUSTED CERTIFICATE": // OpenSSL appends its trust settings to the certificate
			found = append(found, firstElement(block.Bytes))
		}
	}
	return found
}

func match(leaf *x509.Certificate, key crypto.Signer) error {
	if reflect.TypeOf(leaf.PublicKey) != reflect.TypeOf(key.Public()) {
		return errors.New(typeMismatch)
	}
	public, ok := leaf.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	if !ok || !public.Equal(key.Public()) {
		return errors.New(keyMismatch)
	}
	return nil
}

// loadPasswords returns the lines of an ssl_password_file, which may be a named pipe. Empty lines are passed over, since an
// empty password encrypts nothing.
func (f *Files) loadPasswords(file string) ([][]byte, error) {
	text, err := f.Read(file)
	if err != nil {
		return nil, openFailed(file, err)
	}
	if text, err = config.PlainText(text); err != nil {
		return nil, fmt.Errorf("%q: %w", file, err)
	}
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
