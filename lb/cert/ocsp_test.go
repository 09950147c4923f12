package cert

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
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
	ca, stranger := newTestCA(t, "ca"), newTestCA(t, "stranger")
	leaf, _ := ca.issue(leafOptions{name: "site"})
	other, _ := ca.issue(leafOptions{name: "other"})
	say := func(by *testCA, of *x509.Certificate, status int, from, until time.Duration) string {
		now := time.Now()
		answer, err := ocsp.CreateResponse(by.cert, by.cert, ocsp.Response{Status: status, SerialNumber: of.SerialNumber,
			ThisUpdate: now.Add(from), NextUpdate: now.Add(until), RevokedAt: now, IssuerHash: crypto.SHA1}, by.key)
		if err != nil {
			t.Fatal(err)
		}
		return string(answer)
	}
	const hour = time.Hour
	good := say(ca, leaf, ocsp.Good, -hour, hour)
	for _, c := range []struct {
		status       int
		answer, told string
	}{
		{200, good, ""},
		{500, good, "status 500"},
		{302, good, "status 302"},
		{200, "<html>nonsense", "asn1"},
		{200, strings.Repeat("x", 2*maxOCSPResponseSize), "asn1"},
		{200, string(ocsp.TryLaterErrorResponse), "try later"},
		{200, say(stranger, leaf, ocsp.Good, -hour, hour), "verification"},
		{200, say(ca, other, ocsp.Good, -hour, hour), "no response matching"},
		{200, say(ca, leaf, ocsp.Revoked, -hour, hour), `status "revoked"`},
		{200, say(ca, leaf, ocsp.Unknown, -hour, hour), `status "unknown"`},
		{200, say(ca, leaf, ocsp.Good, -3*hour, -2*hour), "not current"},
		{200, say(ca, leaf, ocsp.Good, 2*hour, 3*hour), "not current"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(c.status)
			w.Write([]byte(c.answer))
		}))
		told := ""
		r := NewOCSPClient(func(text string) { told += text }, nil)
		s := r.stapleFor(leaf, ca.cert, server.URL)
		if r.stapleFor(leaf, ca.cert, server.URL) != s {
			t.Error("a reload forgets what was heard")
		}
		s.renew()
		r.Close()
		server.Close()
		if got := string(s.response()); (got == good) != (c.told == "") || !strings.Contains(told, c.told) || (told == "") != (c.told == "") {
			t.Errorf("%d %.20q: told %q, want %q; %d bytes are stapled", c.status, c.answer, told, c.told, len(got))
		}
		s.current.Store(&stapledResponse{[]byte("old"), time.Time{}, time.Now().Add(-time.Second)})
		if s.response() != nil {
			t.Error("an old response is sent")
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
		questions, works, valid := 0, true, 24*time.Hour
		r.client.Transport = roundTrip(func() (*http.Response, error) {
			questions++
			if !works {
				return nil, errors.New("not there")
			}
			answer, err := ocsp.CreateResponse(ca.cert, ca.cert, ocsp.Response{SerialNumber: leaf.SerialNumber,
				ThisUpdate: time.Now(), NextUpdate: time.Now().Add(valid), IssuerHash: crypto.SHA1}, ca.key)
			return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(bytes.NewReader(answer))}, err
		})
		if response, err := r.Staple(StapleID{}); err == nil {
			t.Errorf("%d bytes for a certificate that is not here", len(response))
		}
		s := r.stapleFor(leaf, ca.cert, "http://responder")
		for _, c := range []struct {
			works     bool
			valid     time.Duration
			over      time.Duration
			questions int
			staples   bool
		}{
			{true, 24 * time.Hour, 59 * time.Minute, 1, true},
			{true, 20 * time.Minute, 59 * time.Minute, 4, true}, // at 1 minute, then every 15
			{false, 0, 5 * time.Minute, 2, true},
			{false, 0, time.Hour, 20, false},
			{true, time.Minute, 9 * time.Minute, 3, true},
		} {
			works, valid, questions = c.works, c.valid, 0
			for range c.over / time.Minute {
				_, _ = r.Staple(s.id)
				time.Sleep(time.Minute)
			}
			if response, err := r.Staple(s.id); questions != c.questions || (response != nil) != c.staples || (err == nil) != c.staples {
				t.Errorf("%+v: %d questions, %d bytes, %v", c, questions, len(response), err)
			}
		}
	})
}
