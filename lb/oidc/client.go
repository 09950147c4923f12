package oidc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync/atomic"
	"time"
)

const (
	requestTimeout  = 10 * time.Second
	maxResponseSize = 1 << 20
	maxRedirects    = 3
	// retryInterval is how long a failed request to a provider is not repeated.
	retryInterval = 2 * time.Second
)

// unavailableError means that a provider has given no answer, as opposed to a refusal or an invalid token.
type unavailableError struct {
	err            error
	mayBeProcessed bool      // the provider may have acted on the request
	retryAt        time.Time // the end of the pause that the provider has asked for, or zero
}

func (e *unavailableError) Error() string { return e.err.Error() }

func (e *unavailableError) Unwrap() error { return e.err }

// asUnavailable returns nil unless err is an *unavailableError.
func asUnavailable(err error) *unavailableError {
	failure, _ := errors.AsType[*unavailableError](err)
	return failure
}

func isUnavailable(err error) bool { return asUnavailable(err) != nil }

// checkRedirect follows a redirect only for a public document, and only with HTTPS.
func checkRedirect(next *http.Request, via []*http.Request) error {
	hasCredentials := via[0].Method != http.MethodGet || via[0].Header.Get("Authorization") != ""
	if hasCredentials || next.URL.Scheme != "https" || len(via) > maxRedirects {
		return http.ErrUseLastResponse
	}
	return nil
}

// response is a provider's response.
type response struct {
	status     int
	body       []byte
	retryAfter time.Duration
}

// unavailable returns the error for a response that is no answer.
func (r *response) unavailable(err error) *unavailableError {
	failure := &unavailableError{err: err}
	if r.retryAfter > 0 {
		failure.retryAt = time.Now().Add(r.retryAfter)
	}
	return failure
}

// send sends a request. The error is an *unavailableError.
func (p *Provider) send(ctx context.Context, method, target string, header http.Header, body io.Reader) (response, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	fail := func(err error) (response, error) {
		if withURL, ok := errors.AsType[*url.Error](err); ok {
			err = withURL.Err
		}
		if errors.Is(err, context.DeadlineExceeded) {
			err = errors.New("timed out")
		}
		return response{}, &unavailableError{err: fmt.Errorf("%s %s: %w", method, target, err), mayBeProcessed: connected.Load()}
	}
	req, err := http.NewRequestWithContext(ctx, method, target, body)
	if err != nil {
		return fail(err)
	}
	req.Header = header
	req.Header.Set("Accept", "application/json")
	req.Header.Set("User-Agent", "weir")
	resp, err := p.client.Do(req)
	if err != nil {
		return fail(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseSize+1))
	switch {
	case err != nil:
		return fail(err)
	case len(text) > maxResponseSize:
		return fail(fmt.Errorf("the response exceeds %d bytes", maxResponseSize))
	}
	return response{status: resp.StatusCode, body: text, retryAfter: retryAfter(resp)}, nil
}

// fetchDocument fetches and parses a public document. The error is an *unavailableError.
func fetchDocument[T any](ctx context.Context, p *Provider, target string, parse func([]byte) (*T, error)) (*T, error) {
	resp, err := p.send(ctx, http.MethodGet, target, http.Header{}, nil)
	if err != nil {
		return nil, p.recordOutage(err)
	}
	if resp.status != http.StatusOK {
		return nil, p.recordOutage(fmt.Errorf("GET %s: status %d", target, resp.status))
	}
	value, err := parse(resp.body)
	if err != nil {
		return nil, p.recordOutage(fmt.Errorf("GET %s: %w", target, err))
	}
	return value, nil
}
