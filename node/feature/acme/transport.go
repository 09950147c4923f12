package acme

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/mholt/acmez/v3/acme"
)

// Limits on one issuance attempt, to guard against a slow or broken CA.
const (
	issuanceTimeout        = 3 * pollTimeout
	requestTimeout         = 30 * time.Second
	maxRequestsPerIssuance = 5000
	maxResponseSize        = 1 << 20
	maxRetryAfter          = 7 * day   // the longest of Let's Encrypt's rate limit periods
	maxOutageRetryAfter    = time.Hour // for a 5xx response: unlike a rate limit, an outage may end early
)

// caTransport sends the HTTP requests of one issuance attempt to the CA, one at a time.
type caTransport struct {
	next        http.RoundTripper
	numRequests int
	lastStatus  int           // HTTP status of the last response; 0 if the request failed
	retryAfter  time.Duration // Retry-After of the CA's last response; 0 if it had none
	directory   []byte        // JSON; see serveDirectory
}

// localDirectoryScheme marks the URLs that serveDirectory returns.
const localDirectoryScheme = "weir-directory"

// serveDirectory returns a URL at which t itself serves d. acmez would fetch the CA's directory under a process-wide lock,
// where one CA that stalls blocks all others, and would miss any change for the 12 hours that it caches each URL.
func (t *caTransport) serveDirectory(d *acme.Directory) string {
	t.directory = encode(d)
	return localDirectoryScheme + "://" + hashOf(d)
}

// RoundTrip implements http.RoundTripper.
func (t *caTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Scheme == localDirectoryScheme {
		header := http.Header{"Content-Type": {"application/json"}}
		return &http.Response{StatusCode: http.StatusOK, Header: header, Body: io.NopCloser(bytes.NewReader(t.directory))}, nil
	}
	t.lastStatus = 0
	t.retryAfter = 0
	t.numRequests++
	if t.numRequests > maxRequestsPerIssuance {
		return nil, errors.New("too many HTTP requests to the CA for one ACME order")
	}
	response, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	t.lastStatus = response.StatusCode
	t.retryAfter = parseRetryAfter(response.Header.Get("Retry-After"), time.Now())
	response.Body = http.MaxBytesReader(nil, response.Body, maxResponseSize)
	return response, nil
}

func (t *caTransport) httpClient() *http.Client {
	return &http.Client{Transport: t, Timeout: requestTimeout}
}

// parseRetryAfter parses a Retry-After header, which holds seconds or a date. It returns 0 for anything else.
func parseRetryAfter(value string, now time.Time) time.Duration {
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil {
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	}
	at, _ := http.ParseTime(value) // an invalid date yields the zero time, which is in the past
	return min(max(at.Sub(now), 0), maxRetryAfter)
}
