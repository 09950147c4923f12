package cert

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"sync"
	"time"

	"golang.org/x/crypto/ocsp"
)

// Checking says how the certificates of clients are asked about by OCSP. The zero value asks about none.
type Checking struct {
	By        *Responders // nil: nobody is asked
	LeafOnly  bool        // ssl_ocsp leaf
	Responder string      // ssl_ocsp_responder
	Cache     int64       // ssl_ocsp_cache: bytes
}

// checker asks about clients' certificates.
type checker struct {
	Checking
	mu    sync.Mutex
	known map[[sha256.Size]byte]knownStatus
}

type knownStatus struct {
	code  int
	until time.Time
}

const bytesPerStatus = 256 // about what nginx takes for one

// check returns the code of what is wrong with a chain that is good otherwise. Only the connection of this client waits.
func (k *checker) check(chain []*x509.Certificate) int {
	for i, c := range chain[:len(chain)-1] {
		if i > 0 && k.LeafOnly {
			break
		}
		if code := k.status(c, chain[i+1]); code != 0 {
			return code
		}
	}
	return 0
}

func (k *checker) status(c, issuer *x509.Certificate) int {
	key := sha256.Sum256(c.Raw)
	k.mu.Lock()
	known, ok := k.known[key]
	k.mu.Unlock()
	if ok && time.Now().Before(known.until) {
		return known.code
	}
	response, err := k.By.ask(c, issuer, k.Responder)
	var answer *ocsp.Response
	if err == nil {
		answer, err = verifyOCSP(response, c, issuer)
	}
	if err != nil {
		k.By.log(fmt.Sprintf("%v while requesting the status of the client certificate %q", err, c.Subject))
		return codeStatusFailed
	}
	code := codeStatusUnknown
	switch answer.Status {
	case ocsp.Good:
		code = 0
	case ocsp.Revoked:
		code = codeStatusRevoked
	}
	k.keep(key, knownStatus{code, answer.NextUpdate})
	return code
}

// keep remembers a status for as long as the responder has said, as far as there is room.
func (k *checker) keep(key [sha256.Size]byte, s knownStatus) {
	if k.Cache == 0 || s.until.IsZero() {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if int64(len(k.known)) >= k.Cache/bytesPerStatus {
		for victim := range k.known { // any will do: it costs one more question
			delete(k.known, victim)
			break
		}
	}
	k.known[key] = s
}
