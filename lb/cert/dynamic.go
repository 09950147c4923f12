package cert

import (
	"crypto/tls"
	"io/fs"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/lb/yield"
)

// DynamicLoader loads certificates whose file names are known only at handshake time. It caches a limited number until
// their files change, so a renewed certificate is used without a reload. It is safe for concurrent use.
type DynamicLoader struct {
	passwords [][]byte
	slots     *yield.Slots

	mu    sync.Mutex
	cache map[KeyPair]*cachedCert
}

// cachedCert is a certificate with the state of its files at load time.
type cachedCert struct {
	certificate *tls.Certificate
	files       [2]fileStamp
}

// fileStamp detects changes to a file. It is zero for inline PEM data.
type fileStamp struct {
	modified time.Time
	size     int64
}

// maxCachedCerts limits the cache, since clients may control the file names.
const maxCachedCerts = 256

// NewDynamicLoader returns a DynamicLoader with an empty cache. passwordFile may be empty.
func NewDynamicLoader(files *Files, passwordFile string) (*DynamicLoader, error) {
	if files == nil {
		files = &Files{}
	}
	passwords, err := files.readPasswords(passwordFile)
	if err != nil {
		return nil, err
	}
	return &DynamicLoader{passwords: passwords, slots: files.SigningSlots, cache: map[KeyPair]*cachedCert{}}, nil
}

// Select loads the key pairs and returns the best certificate for the client.
func (d *DynamicLoader) Select(hello *tls.ClientHelloInfo, pairs []KeyPair) (*tls.Certificate, error) {
	list := make([]*tls.Certificate, 0, len(pairs))
	for _, p := range pairs {
		c, err := d.Load(p)
		if err != nil {
			return nil, err
		}
		list = append(list, c)
	}
	return selectCertificate(byPreference(list), hello), nil
}

// Load returns one certificate, from the cache if its files are unchanged.
func (d *DynamicLoader) Load(p KeyPair) (*tls.Certificate, error) {
	files, err := statKeyPair(p)
	if err == nil {
		d.mu.Lock()
		cached := d.cache[p]
		d.mu.Unlock()
		if cached != nil && cached.files == files {
			return cached.certificate, nil
		}
	} // otherwise load reports the error
	c, err := (&Files{SigningSlots: d.slots}).load(p, d.passwords)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, cached := d.cache[p]; !cached && len(d.cache) >= maxCachedCerts {
		for victim := range d.cache { // evict any entry; the cost is one more read
			delete(d.cache, victim)
			break
		}
	}
	// The stamps predate the read, so a file that changed in between is read again next time.
	d.cache[p] = &cachedCert{certificate: c, files: files}
	return c, nil
}

func statKeyPair(p KeyPair) (s [2]fileStamp, err error) {
	for i, name := range []string{p.Certificate, p.Key} {
		if strings.HasPrefix(name, "data:") {
			continue
		}
		var info fs.FileInfo
		if info, err = os.Stat(name); err != nil {
			return s, err
		}
		s[i] = fileStamp{modified: info.ModTime(), size: info.Size()}
	}
	return s, nil
}
