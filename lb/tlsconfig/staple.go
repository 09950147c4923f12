package tlsconfig

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/ocsp"

	"github.com/weir-lb/weir/internal/task"
)

// StaplingOptions configure OCSP stapling for a server's certificates. The zero value disables it.
type StaplingOptions struct {
	Client       *OCSPClient // nil disables stapling
	ResponseFile string      // ssl_stapling_file
	ResponderURL string      // ssl_stapling_responder
}

// Intervals between queries to the OCSP responder, after a success and after a failure, as in nginx. Handshakes also
// trigger a renewal every stapleRetryInterval, since another cluster node may have a newer response.
const (
	stapleRefreshInterval = time.Hour
	stapleRetryInterval   = 5 * time.Minute
)

// StapleID identifies a certificate and its OCSP responder. It is the same on all nodes.
type StapleID [sha256.Size]byte

// ClusterOCSPFetchFunc obtains an OCSP response from the nodes responsible for querying the responder, trying each until one
// succeeds. It calls fetch to query from this node, and passes another node's response to accept.
type ClusterOCSPFetchFunc func(ctx context.Context, id StapleID, fetch func() error, accept func(response []byte) error) error

// ocspStapler holds the OCSP response for one certificate. A handshake never waits for it; it only starts a background
// renewal.
type ocspStapler struct {
	client       *OCSPClient
	id           StapleID
	leaf, issuer *x509.Certificate
	responderURL string

	currentResponse atomic.Pointer[stapledResponse]
	nextRenewal     atomic.Int64 // when a handshake next starts renewing the OCSP response, in Unix seconds

	fetchMu   task.SlowMutex // held while querying the responder
	nextFetch time.Time      // earliest time of the next query to the OCSP responder
	lastErr   error          // result of the last query to the OCSP responder
}

type stapledResponse struct {
	response               []byte
	thisUpdate, nextUpdate time.Time // validity period of the OCSP response; it never expires if nextUpdate is zero
}

// response returns the OCSP response to staple, or nil. It starts a renewal if one is due.
func (s *ocspStapler) response() []byte {
	if s == nil {
		return nil
	}
	now := time.Now()
	if next := s.nextRenewal.Load(); s.client != nil && now.Unix() >= next && s.nextRenewal.CompareAndSwap(next, now.Add(stapleRetryInterval).Unix()) {
		s.client.renewalsRunning.Go(s.renew)
	}
	return s.currentResponse.Load().responseIfValid(now)
}

// responseIfValid returns the response, or nil if it is missing or has expired.
func (a *stapledResponse) responseIfValid(now time.Time) []byte {
	if a == nil || (!a.nextUpdate.IsZero() && now.After(a.nextUpdate)) {
		return nil
	}
	return a.response
}

// renew tries to get a newer response. On failure the old one stays in use until it expires.
func (s *ocspStapler) renew() {
	defer s.client.Tasks.Recover("OCSP renewal")
	if err := s.client.fetchViaCluster(s.client.ctx, s.id, s.fetch, s.acceptResponse); err != nil && s.client.ctx.Err() == nil {
		s.client.log(fmt.Sprintf("%v while requesting certificate status for %q", err, s.leaf.Subject.CommonName))
	}
}

// fetch queries the responder, unless it was queried recently.
func (s *ocspStapler) fetch() error {
	s.fetchMu.Lock()
	defer s.fetchMu.Unlock()
	now := time.Now()
	if now.Before(s.nextFetch) {
		return s.lastErr
	}
	response, err := s.client.query(s.leaf, s.issuer, s.responderURL)
	if err == nil {
		err = s.acceptResponse(response)
	}
	// Wait only half of stapleRetryInterval, so that the renewal due after the full interval is not skipped as too early.
	earliest := now.Add(stapleRetryInterval / 2)
	refreshAt := now.Add(stapleRefreshInterval)
	if err != nil {
		refreshAt = earliest
	} else if a := s.currentResponse.Load(); !a.nextUpdate.IsZero() && a.nextUpdate.Add(-stapleRetryInterval).Before(refreshAt) {
		refreshAt = a.nextUpdate.Add(-stapleRetryInterval)
	}
	s.lastErr = err
	s.nextFetch = slices.MaxFunc([]time.Time{earliest, refreshAt}, time.Time.Compare)
	return err
}

// acceptResponse verifies a response from any source and staples it from now on, unless it is older than the current one.
func (s *ocspStapler) acceptResponse(response []byte) error {
	verified, err := verifyOCSP(response, s.leaf, s.issuer)
	if err != nil {
		return err
	}
	if verified.Status == ocsp.Revoked {
		return errors.New(`certificate status "revoked" in the OCSP response`)
	} else if verified.Status != ocsp.Good {
		return errors.New(`certificate status "unknown" in the OCSP response`)
	}
	if a := s.currentResponse.Load(); a == nil || !verified.ThisUpdate.Before(a.thisUpdate) {
		s.currentResponse.Store(&stapledResponse{response, verified.ThisUpdate, verified.NextUpdate})
	}
	return nil
}

// StapleResponse returns the OCSP response that another node requests through its ClusterOCSPFetchFunc. It first queries the responder if
// a refresh is due.
func (r *OCSPClient) StapleResponse(id StapleID) ([]byte, error) {
	r.mu.Lock()
	s := r.staplers[id]
	r.mu.Unlock()
	if s == nil {
		return nil, errors.New("OCSP stapling is not enabled for this certificate on this node")
	}
	err := s.fetch()
	if response := s.currentResponse.Load().responseIfValid(time.Now()); response != nil {
		return response, nil
	}
	return nil, err
}

// staplerFor returns the stapler for a certificate, reusing the one from an earlier generation if it exists.
func (r *OCSPClient) staplerFor(leaf, issuer *x509.Certificate, responder string) *ocspStapler {
	key := StapleID(sha256.Sum256(append([]byte(responder+"\n"), leaf.Raw...)))
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.staplers[key]; s != nil {
		return s
	}
	maps.DeleteFunc(r.staplers, func(_ StapleID, s *ocspStapler) bool { return time.Now().After(s.leaf.NotAfter) })
	s := &ocspStapler{client: r, id: key, leaf: leaf, issuer: issuer, responderURL: responder}
	r.staplers[key] = s
	return s
}

// staplerFactory creates the OCSP staplers for the certificates of one server, including certificates that replace them
// at run time.
type staplerFactory struct {
	StaplingOptions
	trusted          []*x509.Certificate
	responseFromFile []byte // the OCSP response from ssl_stapling_file
	warn             func(format string, args ...any)
}

func (f *FileLoader) newStaplerFactory(o StaplingOptions, trusted []*x509.Certificate) (*staplerFactory, error) {
	// Use a new FileLoader for warn, so that the method value does not keep f's file cache alive.
	s := &staplerFactory{StaplingOptions: o, trusted: trusted, warn: (&FileLoader{Warn: f.Warn}).warn}
	if o.ResponseFile == "" {
		return s, nil
	}
	var err error
	s.responseFromFile, err = f.Read(o.ResponseFile)
	if err == nil {
		_, err = decodeOCSP(s.responseFromFile)
	}
	if err != nil {
		return nil, &FileError{o.ResponseFile, fmt.Errorf("cannot load OCSP response %q: %w", o.ResponseFile, err)}
	}
	return s, nil
}

// staplerFor returns the stapler for a server certificate. If stapling is not possible, it logs a warning and returns nil.
// isReplacement is set for a certificate that arrived after the configuration was loaded.
func (s *staplerFactory) staplerFor(name string, c *tls.Certificate, isReplacement bool) *ocspStapler {
	if s.ResponseFile != "" {
		// Clients would reject a stapled OCSP response that is for a different certificate.
		if isReplacement && !ocspResponseCoversCert(s.responseFromFile, c.Leaf) {
			s.warn(`"ssl_stapling_file" ignored, %q is not for the new certificate %q; update it and reload`, s.ResponseFile, name)
			return nil
		}
		stapler := &ocspStapler{}
		stapler.currentResponse.Store(&stapledResponse{response: s.responseFromFile})
		return stapler
	}
	issuers := slices.Clone(s.trusted)
	for _, der := range c.Certificate[1:] {
		if i, err := x509.ParseCertificate(der); err == nil {
			issuers = append(issuers, i)
		}
	}
	i := slices.IndexFunc(issuers, func(i *x509.Certificate) bool { return c.Leaf.CheckSignatureFrom(i) == nil })
	switch {
	case i < 0:
		s.warn(`"ssl_stapling" ignored, issuer certificate not found for certificate %q`, name)
		return nil
	case s.ResponderURL == "" && responderURL(c.Leaf) == "":
		s.warn(`"ssl_stapling" ignored, no OCSP responder URL in the certificate %q`, name)
		return nil
	}
	return s.Client.staplerFor(c.Leaf, issuers[i], s.ResponderURL)
}

// ocspResponseCoversCert reports whether an OCSP response has a status for c.
func ocspResponseCoversCert(der []byte, c *x509.Certificate) bool {
	response, err := decodeOCSP(der)
	if err == nil {
		_, err = response.statusOf(c)
	}
	return err == nil
}
