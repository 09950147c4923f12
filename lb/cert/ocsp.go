package cert

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/ocsp"
)

const (
	responderPatience = 60 * time.Second // nginx's
	longestAnswer     = 64 << 10
	clocksDiffer      = 5 * time.Minute
)

// Responders asks whether certificates are revoked (RFC 6960). It outlives generations, is safe for use by many goroutines, and
// keeps what it heard of the certificates of servers.
type Responders struct {
	log    func(text string)
	share  Share
	client http.Client
	ctx    context.Context
	stop   context.CancelFunc
	asking sync.WaitGroup

	mu      sync.Mutex
	staples map[StapleID]*staple
}

// NewResponders returns Responders that tell log what goes wrong behind the back of clients. Without others share is nil.
func NewResponders(log func(text string), share Share) *Responders {
	if share == nil {
		share = func(_ context.Context, _ StapleID, fetch func() error, _ func([]byte) error) error { return fetch() }
	}
	r := &Responders{log: log, share: share, staples: map[StapleID]*staple{}}
	r.client = http.Client{
		Timeout: responderPatience, Transport: &http.Transport{DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // nobody else is asked
	}
	r.ctx, r.stop = context.WithCancel(context.Background())
	return r
}

// Close ends what is under way.
func (r *Responders) Close() {
	r.stop()
	r.asking.Wait()
}

// ask returns what the responder says of c, unchecked. The address is that in the certificate where none is given.
func (r *Responders) ask(c, issuer *x509.Certificate, responder string) ([]byte, error) {
	if responder = cmp.Or(responder, responderOf(c)); responder == "" {
		return nil, fmt.Errorf("no OCSP responder URL in the certificate")
	}
	question, err := ocsp.CreateRequest(c, issuer, nil)
	if err != nil {
		return nil, err
	}
	// As nginx asks, so that caches in between can answer (RFC 5019, 5).
	address := strings.TrimSuffix(responder, "/") + "/" + url.PathEscape(base64.StdEncoding.EncodeToString(question))
	request, err := http.NewRequestWithContext(r.ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	reply, err := r.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer reply.Body.Close()
	if reply.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("OCSP responder sent status %d", reply.StatusCode)
	}
	return io.ReadAll(io.LimitReader(reply.Body, longestAnswer))
}

func responderOf(c *x509.Certificate) string {
	if len(c.OCSPServer) == 0 {
		return ""
	}
	return c.OCSPServer[0]
}
