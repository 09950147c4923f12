package tlsconfig

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/yield"
)

// FileLoader loads the files that a configuration names and caches them while one generation is built. Virtual servers with
// the same files therefore share memory, and a password file that is a named pipe is read only once. The zero value is
// ready to use. It is not safe for concurrent use, and each generation needs a new one because files change.
type FileLoader struct {
	// ReadFile reads a file, possibly with more privileges than this process has. If nil, config.ReadFile is used.
	ReadFile func(name string) ([]byte, error)
	// FileVersion returns a text that changes when the named file changes. If nil, StatFileVersion is used.
	FileVersion func(name string) (string, error)
	// ManagedCerts holds the certificates named "managed:ID". It may be nil if there are none.
	ManagedCerts *ManagedStore
	// Warn receives non-fatal warnings. It may be nil.
	Warn func(text string)
	// RSALimiter throttles RSA operations. If nil, they are not throttled.
	RSALimiter *yield.CPUSlots
	// Previous holds the key pairs of the active generation, which are not parsed again if their files have the same contents.
	Previous ParsedKeyPairs

	passwordsByFile map[string][][]byte
	keyPairs        map[keyPairCacheKey]*tls.Certificate
	slotsByKeyPair  map[keyPairCacheKey]*Slot
	certSlots       []*Slot // the certificates in slotsByKeyPair, in load order
	parsedKeyPairs  ParsedKeyPairs
	intermediates   map[string]intermediate // by DER encoding
	params          map[tlsParamsKey]tlsParams
	verifiers       map[verifierKey]*chainVerifier
	caCerts         map[string][]*x509.Certificate
	advertisedCAs   map[string]*x509.CertPool
	crls            map[string]*crlSet
}

type keyPairCacheKey struct {
	KeyPair
	passwordFile string
}

func (f *FileLoader) warn(format string, args ...any) {
	if f.Warn != nil {
		f.Warn(fmt.Sprintf(format, args...))
	}
}

// Read returns the contents of a file.
func (f *FileLoader) Read(name string) ([]byte, error) {
	if f.ReadFile == nil {
		return config.ReadFile(name)
	}
	return f.ReadFile(name)
}

// readPEM returns the contents of a file, or the inline text after a "data:" prefix.
func (f *FileLoader) readPEM(name string) ([]byte, error) {
	if text, ok := strings.CutPrefix(name, "data:"); ok {
		return []byte(text), nil
	}
	return f.Read(name)
}

// LoadCertificate returns a certificate with its key, from the cache if possible. passwordFile may be empty.
func (f *FileLoader) LoadCertificate(p KeyPair, passwordFile string) (*tls.Certificate, error) {
	return memoize(&f.keyPairs, keyPairCacheKey{p, passwordFile}, func() (*tls.Certificate, error) {
		passwords, err := f.readPasswords(passwordFile)
		if err != nil {
			return nil, err
		}
		return f.loadOrReuseKeyPair(p, passwords)
	})
}

func (f *FileLoader) readPasswords(file string) ([][]byte, error) {
	if file == "" {
		return nil, nil
	}
	return memoize(&f.passwordsByFile, file, func() ([][]byte, error) {
		list, err := f.loadPasswords(file)
		if err != nil {
			return nil, &FileError{file, err}
		}
		return list, nil
	})
}

// memoize returns the cached value for key, calling load on a miss.
func memoize[K comparable, V any](cache *map[K]V, key K, load func() (V, error)) (V, error) {
	if v, ok := (*cache)[key]; ok {
		return v, nil
	}
	v, err := load()
	if err != nil {
		return v, err
	}
	if *cache == nil {
		*cache = make(map[K]V)
	}
	(*cache)[key] = v
	return v, nil
}
