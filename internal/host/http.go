package host

import (
	"net/http"
	"time"
)

const (
	// tlsHandshakeTimeout is needed even if each request has a timeout, because a handshake outlives the request that began it.
	tlsHandshakeTimeout    = time.Minute
	idleConnTimeout        = time.Minute
	maxResponseHeaderBytes = 64 << 10
)

// NewHTTPTransport returns a transport that connects with dial, which usually is Host.Dial or comes from Host.Dialer. It speaks only
// HTTP/1.1 and uses no proxy. It limits TLS handshakes, idle connections and response headers, but not the duration of a request.
// The caller may change its fields before the first request.
func NewHTTPTransport(dial DialFunc) *http.Transport {
	return &http.Transport{
		DialContext:            dial,
		TLSHandshakeTimeout:    tlsHandshakeTimeout,
		IdleConnTimeout:        idleConnTimeout,
		MaxResponseHeaderBytes: maxResponseHeaderBytes,
	}
}

// NewHTTPClient returns a client that follows no redirect, and whose requests take at most timeout.
func NewHTTPClient(transport *http.Transport, timeout time.Duration) *http.Client {
	return &http.Client{
		Transport:     transport,
		Timeout:       timeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}
