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
	mayBeProcessed bool // the provider may have acted on the request
}

func (e *unavailableError) Error() string { return e.err.Error() }

func (e *unavailableError) Unwrap() error { return e.err }

func isUnavailable(err error) bool {
	_, ok := errors.AsType[*unavailableError](err)
	return ok
}

// unavailable records that the provider has failed, and returns the error for it.
func (p *Provider) unavailable(err error, mayBeProcessed bool) error {
	p.failure.Store(&Failure{At: time.Now(), Err: err})
	return &unavailableError{err: err, mayBeProcessed: mayBeProcessed}
}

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
	status int
	body   []byte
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
		return response{}, p.unavailable(fmt.Errorf("%s %s: %w", method, target, err), connected.Load())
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
	return response{status: resp.StatusCode, body: text}, nil
}

// fetchDocument fetches and parses a public document. The error is an *unavailableError.
func fetchDocument[T any](ctx context.Context, p *Provider, target string, parse func([]byte) (*T, error)) (*T, error) {
	resp, err := p.send(ctx, http.MethodGet, target, http.Header{}, nil)
	if err != nil {
		return nil, err
	}
	if resp.status != http.StatusOK {
		return nil, p.unavailable(fmt.Errorf("GET %s: status %d", target, resp.status), false)
	}
	value, err := parse(resp.body)
	if err != nil {
		return nil, p.unavailable(fmt.Errorf("GET %s: %w", target, err), false)
	}
	return value, nil
}
