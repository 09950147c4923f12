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

// Stapling says which OCSP responses are sent to clients with the certificates of a server. The zero value sends none.
type Stapling struct {
	By        *Responders // nil: none
	File      string      // ssl_stapling_file
	Responder string      // ssl_stapling_responder
}

// When a responder is asked anew, as in nginx. Handshakes have a response looked for each stapleRetry, since another node may have
// a newer one.
const (
	stapleAgain = time.Hour
	stapleRetry = 5 * time.Minute
)

// StapleID stands for a certificate and who is asked about it, alike on all nodes.
type StapleID [sha256.Size]byte

// Share gets an OCSP response from the nodes whose part it is to ask the responder, one after the other, until one is taken. This
// node asks by fetch; what another has got is handed to take.
type Share func(ctx context.Context, id StapleID, fetch func() error, take func(response []byte) error) error

// staple is the OCSP response of one certificate. A handshake finds it or does without: it only begins to ask.
type staple struct {
	by           *Responders
	id           StapleID
	leaf, issuer *x509.Certificate
	responder    string

	answer atomic.Pointer[stapled]
	next   atomic.Int64 // Unix time from which it is looked for

	fetching sync.Mutex // held while the responder is asked
	again    time.Time  // before that it is not asked
	failed   error      // what came of it last
}

type stapled struct {
	response    []byte
	from, until time.Time // until zero: for ever
}

// response returns what to send; nil: nothing.
func (s *staple) response() []byte {
	if s == nil {
		return nil
	}
	now := time.Now()
	if next := s.next.Load(); s.by != nil && now.Unix() >= next && s.next.CompareAndSwap(next, now.Add(stapleRetry).Unix()) {
		s.by.asking.Go(s.renew)
	}
	return s.answer.Load().valid(now)
}

// valid returns the response as long as it may be sent.
func (a *stapled) valid(now time.Time) []byte {
	if a == nil || !a.until.IsZero() && now.After(a.until) {
		return nil
	}
	return a.response
}

// renew looks for a newer response. Where there is none the old one stays as long as it is valid.
func (s *staple) renew() {
	if err := s.by.share(s.by.ctx, s.id, s.fetch, s.take); err != nil && s.by.ctx.Err() == nil {
		s.by.log(fmt.Sprintf("%v while requesting certificate status for %q", err, s.leaf.Subject.CommonName))
	}
}

// fetch asks the responder, unless that was done a short while ago.
func (s *staple) fetch() error {
	s.fetching.Lock()
	defer s.fetching.Unlock()
	now := time.Now()
	if now.Before(s.again) {
		return s.failed
	}
	response, err := s.by.ask(s.leaf, s.issuer, s.responder)
	if err == nil {
		err = s.take(response)
	}
	soon, again := now.Add(stapleRetry/2), now.Add(stapleAgain) // soon is over when a handshake here looks for it next
	if err != nil {
		again = soon
	} else if a := s.answer.Load(); !a.until.IsZero() && a.until.Add(-stapleRetry).Before(again) {
		again = a.until.Add(-stapleRetry)
	}
	s.failed, s.again = err, slices.MaxFunc([]time.Time{soon, again}, time.Time.Compare)
	return err
}

// take checks a response, wherever it is from, and sends it from now on if it is not older than the one before.
func (s *staple) take(response []byte) error {
	answer, err := verifyOCSP(response, s.leaf, s.issuer)
	if err != nil {
		return err
	}
	if answer.Status != ocsp.Good {
		return fmt.Errorf("certificate status %q in the OCSP response", statusText(answer.Status))
	}
	if a := s.answer.Load(); a == nil || !answer.ThisUpdate.Before(a.from) {
		s.answer.Store(&stapled{response, answer.ThisUpdate, answer.NextUpdate})
	}
	return nil
}

// Staple answers another node, which got to this one by its Share. The responder is asked first if it is time.
func (r *Responders) Staple(id StapleID) ([]byte, error) {
	r.mu.Lock()
	s := r.staples[id]
	r.mu.Unlock()
	if s == nil {
		return nil, errors.New("no server here staples an OCSP response for this certificate")
	}
	err := s.fetch()
	if response := s.answer.Load().valid(time.Now()); response != nil {
		return response, nil
	}
	return nil, err
}

// find returns the staple of a certificate, which an earlier generation may have begun.
func (r *Responders) find(leaf, issuer *x509.Certificate, responder string) *staple {
	key := StapleID(sha256.Sum256(append([]byte(responder+"\n"), leaf.Raw...)))
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.staples[key]; s != nil {
		return s
	}
	maps.DeleteFunc(r.staples, func(_ StapleID, s *staple) bool { return time.Now().After(s.leaf.NotAfter) })
	s := &staple{by: r, id: key, leaf: leaf, issuer: issuer, responder: responder}
	r.staples[key] = s
	return s
}

// newStaple finds or reads the response for one certificate of a server; nil: there is none to be had, which is told.
func (f *Files) newStaple(o *Stapling, name string, c *tls.Certificate, trusted []*x509.Certificate) (*staple, error) {
	if o.File != "" {
		der, err := f.Read(o.File)
		if err == nil {
			_, err = decodeOCSP(der)
		}
		if err != nil {
			return nil, &FileError{o.File, fmt.Errorf("cannot load OCSP response %q: %w", o.File, err)}
		}
		s := &staple{}
		s.answer.Store(&stapled{response: der})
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
		f.warn(`"ssl_stapling" ignored, issuer certificate not found for certificate %q`, shown(name))
		return nil, nil
	case o.Responder == "" && responderOf(c.Leaf) == "":
		f.warn(`"ssl_stapling" ignored, no OCSP responder URL in the certificate %q`, shown(name))
		return nil, nil
	}
	return o.By.find(c.Leaf, issuers[i], o.Responder), nil
}

// setStapling makes handshakes send the responses. It comes after all that concerns certificates.
func (s *Server) setStapling(o *ServerOptions, files *Files) error {
	if o.Stapling.By == nil || o.Deferred {
		return nil
	}
	staples := map[*x509.Certificate]*staple{}
	for i, pair := range o.Pairs {
		c, err := files.Load(pair, o.PasswordFile)
		if err != nil {
			return err
		}
		if staples[s.leaves[i]], err = files.newStaple(&o.Stapling, pair.Certificate, c, s.verifier.trusted); err != nil {
			return err
		}
	}
	find := s.config.GetCertificate
	if find == nil {
		find = chooser(s.config.Certificates)
	}
	s.config.Certificates = nil
	s.config.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		c, err := find(hello)
		if err != nil {
			return nil, err
		}
		response := staples[c.Leaf].response()
		if response == nil {
			return c, nil
		}
		with := *c
		with.OCSPStaple = response
		return &with, nil
	}
	return nil
}

func statusText(status int) string {
	switch status {
	case ocsp.Good:
		return "good"
	case ocsp.Revoked:
		return "revoked"
	}
	return "unknown"
}
