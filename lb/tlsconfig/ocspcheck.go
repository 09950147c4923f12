package tlsconfig

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"sync"
	"time"

	"golang.org/x/crypto/ocsp"
)

// OCSPCheckOptions configure OCSP validation of client certificates. The zero value disables it.
type OCSPCheckOptions struct {
	Client       *OCSPClient // nil disables OCSP validation
	LeafOnly     bool        // ssl_ocsp leaf
	ResponderURL string      // ssl_ocsp_responder
	CacheSize    int64       // ssl_ocsp_cache size in bytes
}

// ocspChecker validates client certificates with OCSP.
type ocspChecker struct {
	OCSPCheckOptions
	mu    sync.Mutex
	cache map[[sha256.Size]byte]cachedOCSPStatus
}

type cachedOCSPStatus struct {
	verifyCode int
	expires    time.Time
}

const ocspCacheEntryBytes = 256 // approximate size of an ssl_ocsp_cache entry in nginx

// check returns the OCSP error code for an otherwise valid chain, or 0. It blocks only this client's connection.
func (k *ocspChecker) check(chain []*x509.Certificate) int {
	for i, c := range chain[:len(chain)-1] {
		if i > 0 && k.LeafOnly {
			break
		}
		if code := k.certStatusCode(c, chain[i+1]); code != 0 {
			return code
		}
	}
	return 0
}

func (k *ocspChecker) certStatusCode(c, issuer *x509.Certificate) int {
	key := sha256.Sum256(c.Raw)
	k.mu.Lock()
	cached, ok := k.cache[key]
	k.mu.Unlock()
	if ok && time.Now().Before(cached.expires) {
		return cached.verifyCode
	}
	response, err := k.Client.query(c, issuer, k.ResponderURL)
	var verified *ocsp.Response
	if err == nil {
		verified, err = verifyOCSP(response, c, issuer)
	}
	if err != nil {
		k.Client.log(fmt.Sprintf("%v while requesting the status of the client certificate %q", err, c.Subject))
		return codeOCSPFailed
	}
	code := codeOCSPUnknown
	switch verified.Status {
	case ocsp.Good:
		code = 0
	case ocsp.Revoked:
		code = codeOCSPRevoked
	}
	k.cacheStatus(key, cachedOCSPStatus{code, verified.NextUpdate})
	return code
}

// cacheStatus caches a status until the response's nextUpdate time, evicting an entry if the cache is full.
func (k *ocspChecker) cacheStatus(key [sha256.Size]byte, s cachedOCSPStatus) {
	if k.CacheSize == 0 || s.expires.IsZero() {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if int64(len(k.cache)) >= k.CacheSize/ocspCacheEntryBytes {
		evictArbitraryEntry(k.cache) // evicting the wrong entry only costs one more OCSP query
	}
	k.cache[key] = s
}
