package cert

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/ocsp"
)

// StaplingOptions configure OCSP stapling for a server's certificates. The zero value disables it.
type StaplingOptions struct {
	Client    *OCSPClient // nil disables stapling
	File      string      // ssl_stapling_file
	Responder string      // ssl_stapling_responder
}

// Intervals between OCSP queries, as in nginx. Handshakes trigger a renewal every stapleRetryInterval, since another
// node may have a newer response.
const (
	stapleRefreshInterval = time.Hour
	stapleRetryInterval   = 5 * time.Minute
)

// StapleID identifies a certificate and its OCSP responder. It is the same on all nodes.
type StapleID [sha256.Size]byte

// ShareFunc obtains an OCSP response from the nodes responsible for querying the responder, trying each until one
// succeeds. It calls fetch to query from this node, and passes another node's response to accept.
type ShareFunc func(ctx context.Context, id StapleID, fetch func() error, accept func(response []byte) error) error

// staple holds the OCSP response for one certificate. A handshake never waits for it; it only starts a background
// renewal.
type staple struct {
	client       *OCSPClient
	id           StapleID
	leaf, issuer *x509.Certificate
	responder    string

	current     atomic.Pointer[stapledResponse]
	nextRenewal atomic.Int64 // Unix seconds

	fetchMu   sync.Mutex // held while querying the responder
	nextFetch time.Time  // earliest time of the next query
	lastErr   error      // result of the last query
}

type stapledResponse struct {
	response               []byte
	thisUpdate, nextUpdate time.Time // a zero nextUpdate never expires
}

// response returns the OCSP response to staple, or nil. It starts a renewal if one is due.
func (s *staple) response() []byte {
	if s == nil {
		return nil
	}
	now := time.Now()
	if next := s.nextRenewal.Load(); s.client != nil && now.Unix() >= next && s.nextRenewal.CompareAndSwap(next, now.Add(stapleRetryInterval).Unix()) {
		s.client.renewals.Go(s.renew)
	}
	return s.current.Load().responseIfValid(now)
}

// responseIfValid returns the response, or nil if it is missing or has expired.
func (a *stapledResponse) responseIfValid(now time.Time) []byte {
	if a == nil || !a.nextUpdate.IsZero() && now.After(a.nextUpdate) {
		return nil
	}
	return a.response
}

// renew tries to get a newer response. On failure the old one stays in use until it expires.
func (s *staple) renew() {
	if err := s.client.share(s.client.ctx, s.id, s.fetch, s.accept); err != nil && s.client.ctx.Err() == nil {
		s.client.log(fmt.Sprintf("%v while requesting certificate status for %q", err, s.leaf.Subject.CommonName))
	}
}

// fetch queries the responder, unless it was queried recently.
func (s *staple) fetch() error {
	s.fetchMu.Lock()
	defer s.fetchMu.Unlock()
	now := time.Now()
	if now.Before(s.nextFetch) {
		return s.lastErr
	}
	response, err := s.client.query(s.leaf, s.issuer, s.responder)
	if err == nil {
		err = s.accept(response)
	}
	earliest, refreshAt := now.Add(stapleRetryInterval/2), now.Add(stapleRefreshInterval) // earliest falls before this node's next renewal
	if err != nil {
		refreshAt = earliest
	} else if a := s.current.Load(); !a.nextUpdate.IsZero() && a.nextUpdate.Add(-stapleRetryInterval).Before(refreshAt) {
		refreshAt = a.nextUpdate.Add(-stapleRetryInterval)
	}
	s.lastErr, s.nextFetch = err, slices.MaxFunc([]time.Time{earliest, refreshAt}, time.Time.Compare)
	return err
}

// accept verifies a response from any source and staples it from now on, unless it is older than the current one.
func (s *staple) accept(response []byte) error {
	verified, err := verifyOCSP(response, s.leaf, s.issuer)
	if err != nil {
		return err
	}
	if verified.Status != ocsp.Good {
		return fmt.Errorf("certificate status %q in the OCSP response", ocspStatusText(verified.Status))
	}
	if a := s.current.Load(); a == nil || !verified.ThisUpdate.Before(a.thisUpdate) {
		s.current.Store(&stapledResponse{response, verified.ThisUpdate, verified.NextUpdate})
	}
	return nil
}

// Staple returns the OCSP response that another node requests through its ShareFunc. It first queries the responder if
// a refresh is due.
func (r *OCSPClient) Staple(id StapleID) ([]byte, error) {
	r.mu.Lock()
	s := r.staples[id]
	r.mu.Unlock()
	if s == nil {
		return nil, errors.New("no server here staples an OCSP response for this certificate")
	}
	err := s.fetch()
	if response := s.current.Load().responseIfValid(time.Now()); response != nil {
		return response, nil
	}
	return nil, err
}

// stapleFor returns the staple for a certificate, reusing the one from an earlier generation if it exists.
func (r *OCSPClient) stapleFor(leaf, issuer *x509.Certificate, responder string) *staple {
	key := StapleID(sha256.Sum256(append([]byte(responder+"\n"), leaf.Raw...)))
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.staples[key]; s != nil {
		return s
	}
	maps.DeleteFunc(r.staples, func(_ StapleID, s *staple) bool { return time.Now().After(s.leaf.NotAfter) })
	s := &staple{client: r, id: key, leaf: leaf, issuer: issuer, responder: responder}
	r.staples[key] = s
	return s
}

// newStaple returns the staple for a server certificate. If stapling is not possible, it logs a warning and returns
// nil.
func (f *Files) newStaple(o *StaplingOptions, name string, c *tls.Certificate, trusted []*x509.Certificate) (*staple, error) {
	if o.File != "" {
		der, err := f.Read(o.File)
		if err == nil {
			_, err = decodeOCSP(der)
		}
		if err != nil {
			return nil, &FileError{o.File, fmt.Errorf("cannot load OCSP response %q: %w", o.File, err)}
		}
		s := &staple{}
		s.current.Store(&stapledResponse{response: der})
		return s, nil
	}
	issuers := slices.Clone(trusted)
	for _, der := range c.Certificate[1:] {
		if i, err := x509.ParseCertificate(der); err == nil {
			issuers = append(issuers, i)
		}
	}
	i := slices.IndexFunc(issuers, func(i *x509.Certificate) bool { return c.Leaf.CheckSignatureFrom(i) == nil })
	switch {
	case i < 0:
		f.warn(`"ssl_stapling" ignored, issuer certificate not found for certificate %q`, displayName(name))
		return nil, nil
	case o.Responder == "" && responderURL(c.Leaf) == "":
		f.warn(`"ssl_stapling" ignored, no OCSP responder URL in the certificate %q`, displayName(name))
		return nil, nil
	}
	return o.Client.stapleFor(c.Leaf, issuers[i], o.Responder), nil
}

// setStapling enables OCSP stapling. It must run after all other certificate setup.
func (s *Server) setStapling(o *ServerOptions, files *Files) error {
	if o.Stapling.Client == nil || o.DynamicCertificates {
		return nil
	}
	staples := map[*x509.Certificate]*staple{}
	for i, pair := range o.KeyPairs {
		c, err := files.Load(pair, o.PasswordFile)
		if err != nil {
			return err
		}
		if staples[s.leaves[i]], err = files.newStaple(&o.Stapling, pair.Certificate, c, s.verifier.trusted); err != nil {
			return err
		}
	}
	getCertificate := s.config.GetCertificate
	if getCertificate == nil {
		getCertificate = newCertificateSelector(s.config.Certificates)
	}
	s.config.Certificates = nil
	s.config.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		c, err := getCertificate(hello)
		if err != nil {
			return nil, err
		}
		response := staples[c.Leaf].response()
		if response == nil {
			return c, nil
		}
		clone := *c
		clone.OCSPStaple = response
		return &clone, nil
	}
	return nil
}

func ocspStatusText(status int) string {
	switch status {
	case ocsp.Good:
		return "good"
	case ocsp.Revoked:
		return "revoked"
	}
	return "unknown"
}
