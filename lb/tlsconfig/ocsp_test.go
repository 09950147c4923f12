package tlsconfig

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/ocsp"
)

// TestOnlyValidResponsesAreStapled checks that only a current "good" response from the issuer is stapled. After any
// other, the last good one is used until it expires.
func TestOnlyValidResponsesAreStapled(t *testing.T) {
	t.Parallel()
	ca := newTestCA(t, "ca")
	otherCA := newTestCA(t, "stranger")
	leaf, _ := ca.issue(leafOptions{name: "site"})
	other, _ := ca.issue(leafOptions{name: "other"})
	makeResponse := func(by *testCA, of *x509.Certificate, status int, from, until time.Duration) string {
		now := time.Now()
		answer, err := ocsp.CreateResponse(by.cert, by.cert, ocsp.Response{Status: status, SerialNumber: of.SerialNumber,
			ThisUpdate: now.Add(from), NextUpdate: now.Add(until), RevokedAt: now, IssuerHash: crypto.SHA1}, by.key)
		if err != nil {
			t.Fatal(err)
		}
		return string(answer)
	}
	const hour = time.Hour
	good := makeResponse(ca, leaf, ocsp.Good, -hour, hour)
	for _, c := range []struct {
		status         int
		answer, logged string
	}{
		{200, good, ""},
		{500, good, "status 500"},
		{302, good, "status 302"},
		{200, "<html>nonsense", "asn1"},
		{200, strings.Repeat("x", 2*maxOCSPResponseSize), "asn1"},
		{200, string(ocsp.TryLaterErrorResponse), "try later"},
		{200, makeResponse(otherCA, leaf, ocsp.Good, -hour, hour), "verification"},
		{200, makeResponse(ca, other, ocsp.Good, -hour, hour), "no response matching"},
		{200, makeResponse(ca, leaf, ocsp.Revoked, -hour, hour), `status "revoked"`},
		{200, makeResponse(ca, leaf, ocsp.Unknown, -hour, hour), `status "unknown"`},
		{200, makeResponse(ca, leaf, ocsp.Good, -3*hour, -2*hour), "outside its validity period"},
		{200, makeResponse(ca, leaf, ocsp.Good, 2*hour, 3*hour), "outside its validity period"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(c.status)
			w.Write([]byte(c.answer))
		}))
		logged := ""
		r := NewOCSPClient(func(text string) { logged += text }, nil)
		s := r.staplerFor(leaf, ca.cert, server.URL)
		if r.staplerFor(leaf, ca.cert, server.URL) != s {
			t.Error("a reload discarded the cached OCSP response")
		}
		s.renew()
		r.Close()
		server.Close()
		if got := string(s.response()); (got == good) != (c.logged == "") || !strings.Contains(logged, c.logged) || (logged == "") != (c.logged == "") {
			t.Errorf("%d %.20q: logged %q, want %q; %d bytes are stapled", c.status, c.answer, logged, c.logged, len(got))
		}
		s.currentResponse.Store(&stapledResponse{[]byte("old"), time.Time{}, time.Now().Add(-time.Second)})
		if s.response() != nil {
			t.Error("an expired response is stapled")
		}
	}
}

// roundTrip is a fake http.RoundTripper.
type roundTrip func() (*http.Response, error)

func (f roundTrip) RoundTrip(*http.Request) (*http.Response, error) { return f() }

// TestResponderQueryInterval checks that the responder is queried once an hour however many nodes request a response,
// and sooner only after a failure or before expiry. In between, nodes get the cached response while it is valid.
func TestResponderQueryInterval(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ca := newTestCA(t, "ca")
		leaf, _ := ca.issue(leafOptions{name: "site", end: time.Now().Add(1000 * time.Hour)})
		r := NewOCSPClient(func(string) {}, nil)
		defer r.Close()
		requests := 0
		works := true
		valid := 24 * time.Hour
		r.client.Transport = roundTrip(func() (*http.Response, error) {
			requests++
			if !works {
				return nil, errors.New("not there")
			}
			answer, err := ocsp.CreateResponse(ca.cert, ca.cert, ocsp.Response{SerialNumber: leaf.SerialNumber,
				ThisUpdate: time.Now(), NextUpdate: time.Now().Add(valid), IssuerHash: crypto.SHA1}, ca.key)
			return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(bytes.NewReader(answer))}, err
		})
		if response, err := r.StapleResponse(StapleID{}); err == nil {
			t.Errorf("got %d bytes for an unknown certificate, want an error", len(response))
		}
		s := r.staplerFor(leaf, ca.cert, "http://responder")
		for _, c := range []struct {
			works    bool
			valid    time.Duration
			over     time.Duration
			requests int
			staples  bool
		}{
			{true, 24 * time.Hour, 59 * time.Minute, 1, true},
			{true, 20 * time.Minute, 59 * time.Minute, 4, true}, // at 1 minute, then every 15
			{false, 0, 5 * time.Minute, 2, true},
			{false, 0, time.Hour, 20, false},
			{true, time.Minute, 9 * time.Minute, 3, true},
		} {
			works = c.works
			valid = c.valid
			requests = 0
			for range c.over / time.Minute {
				_, _ = r.StapleResponse(s.id)
				time.Sleep(time.Minute)
			}
			if response, err := r.StapleResponse(s.id); requests != c.requests || (response != nil) != c.staples || (err == nil) != c.staples {
				t.Errorf("%+v: %d requests, %d bytes, %v", c, requests, len(response), err)
			}
		}
	})
}

func TestOCSPClientContactsOnlyAllowedAddresses(t *testing.T) {
	t.Parallel()
	responder := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer responder.Close()
	withCertificate := httptest.NewTLSServer(nil)
	withCertificate.Close()
	c := withCertificate.Certificate()
	for _, isAllowed := range []bool{true, false} {
		client := NewOCSPClient(nil, nil)
		client.IsAllowed = func(addr netip.Addr) bool { return isAllowed && addr.IsLoopback() }
		if _, err := client.query(c, c, responder.URL); (err == nil) != isAllowed {
			t.Errorf("allowed: %t, error: %v", isAllowed, err)
		}
		client.Close()
	}
}
