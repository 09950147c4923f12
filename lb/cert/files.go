package cert

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"

	"github.com/weir-lb/weir/lb/turns"
)

// Files reads all that a configuration names, and remembers it while one generation is built, so that many virtual servers with the
// same files share them in memory, and a password file that is a named pipe is read once only. It is not safe for use by several
// goroutines. The zero value is ready for use; every generation needs a new one, as files change.
type Files struct {
	// ReadFile reads a file, perhaps with more rights than this process has; os.ReadFile if nil.
	ReadFile func(name string) ([]byte, error)
	// Warn takes what is amiss and refuses nothing; nil: nobody is told.
	Warn func(text string)
	// Turns has RSA keys sign in turn; nil: at once.
	Turns *turns.Turns

	passwords   map[string][][]byte
	pairs       map[pairKey]*tls.Certificate
	authorities map[string][]*x509.Certificate
	revocations map[string]*revocations
}

type pairKey struct {
	Pair
	passwordFile string
}

func (f *Files) warn(format string, args ...any) {
	if f.Warn != nil {
		f.Warn(fmt.Sprintf(format, args...))
	}
}

// Read returns the contents of a file.
func (f *Files) Read(name string) ([]byte, error) {
	if f.ReadFile == nil {
		return os.ReadFile(name)
	}
	return f.ReadFile(name)
}

// readPEM returns the text of a file, or what follows the prefix "data:".
func (f *Files) readPEM(name string) ([]byte, error) {
	if text, ok := strings.CutPrefix(name, "data:"); ok {
		return []byte(text), nil
	}
	return f.Read(name)
}

// Load is like the function Load, with the passwords of a file, which may be "".
func (f *Files) Load(p Pair, passwordFile string) (*tls.Certificate, error) {
	return remember(&f.pairs, pairKey{p, passwordFile}, func() (*tls.Certificate, error) {
		passwords, err := f.readPasswords(passwordFile)
		if err != nil {
			return nil, err
		}
		return f.load(p, passwords)
	})
}

func (f *Files) readPasswords(file string) ([][]byte, error) {
	if file == "" {
		return nil, nil
	}
	return remember(&f.passwords, file, func() ([][]byte, error) {
		list, err := f.loadPasswords(file)
		if err != nil {
			return nil, &FileError{file, err}
		}
		return list, nil
	})
}

// remember returns what a map has under a key, and makes it the first time.
func remember[K comparable, V any](known *map[K]V, key K, load func() (V, error)) (V, error) {
	if v, ok := (*known)[key]; ok {
		return v, nil
	}
	v, err := load()
	if err != nil {
		return v, err
	}
	if *known == nil {
		*known = make(map[K]V)
	}
	(*known)[key] = v
	return v, nil
}
