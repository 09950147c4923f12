package acme

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/feature/acme/acmedns"
)

const (
	approvalTimeout = 5 * time.Second
	// maxApprovalConns limits the load that one node puts on an approval endpoint.
	maxApprovalConns    = 16
	maxApprovalBodySize = 64 << 10
	// How long an endpoint is not asked again for a name that it has refused, or for which it has failed.
	refusalCacheTime = time.Minute
	failureCacheTime = 5 * time.Second
	// refusalsPerGeneration is half of the size of a refusalCache.
	refusalsPerGeneration = 8192
)

// errNotApproved is the definite refusal of a name. Any other error of an approver denies too, but may not last.
var errNotApproved = errors.New("the name is not approved")

// KeyvalLookup returns the value of a key in a keyval zone of the active configuration, or "".
type KeyvalLookup func(zone, key string) string

// approver decides which names one acme_on_demand directive may order. It is safe for concurrent use.
type approver struct {
	*config.OnDemand
	key      string // identifies the directive among nodes and across reloads
	issuer   *issuer
	client   *http.Client // nil with a keyval zone
	refusal  error
	refusals refusalCache
}

func approverKey(o *config.OnDemand) string {
	return hashOf(o.Zone, o.URL, o.Issuer.Name, o.Issuer.URI, o.KeyType, o.MaxOrders, o.Period)
}

func newApprover(h host.Host, conf *config.OnDemand, is *issuer) *approver {
	a := &approver{OnDemand: conf, key: approverKey(conf), issuer: is, refusal: fmt.Errorf("%w by %v", errNotApproved, conf)}
	if conf.URL == "" {
		return a
	}
	transport := host.NewHTTPTransport(acmedns.Env{Host: h, Resolver: conf.Resolver}.Dialer())
	transport.TLSHandshakeTimeout = approvalTimeout
	transport.MaxConnsPerHost = maxApprovalConns
	transport.MaxIdleConnsPerHost = maxApprovalConns
	transport.IdleConnTimeout = 30 * time.Second
	a.client = host.NewHTTPClient(transport, approvalTimeout) // follows no redirect: a login page must not approve
	return a
}

// knownRefusal is the part of approve that does not block.
func (a *approver) knownRefusal(name string, keyval KeyvalLookup) error {
	if err := a.CheckName(name); err != nil {
		return fmt.Errorf("%w, because %w", errNotApproved, err)
	}
	if a.client != nil {
		return a.refusals.get(name, time.Now())
	}
	if value := keyval(a.Zone, name); value == "" || value == "0" {
		return a.refusal
	}
	return nil
}

// approve returns nil if a certificate may be ordered for name.
func (a *approver) approve(ctx context.Context, name string, keyval KeyvalLookup) error {
	if err := a.knownRefusal(name, keyval); err != nil || a.client == nil {
		return err
	}
	status, err := a.ask(ctx, name)
	isBusy := status == http.StatusRequestTimeout || status == http.StatusTooManyRequests
	switch {
	case status/100 == 2:
		return nil
	case status/100 == 4 && !isBusy:
		a.refusals.put(name, a.refusal, time.Now().Add(refusalCacheTime))
		return a.refusal
	case err == nil:
		err = fmt.Errorf("HTTP status %d", status)
	}
	err = &approvalError{endpoint: a.String(), cause: err}
	a.refusals.put(name, err, time.Now().Add(failureCacheTime))
	return err
}

// ask returns the status of the endpoint's response. The request is that of Caddy's "ask".
func (a *approver) ask(ctx context.Context, name string) (status int, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, a.URL, nil)
	if err != nil {
		return 0, err
	}
	if request.URL.RawQuery != "" {
		request.URL.RawQuery += "&"
	}
	request.URL.RawQuery += "domain=" + url.QueryEscape(name)
	response, err := a.client.Do(request)
	if err != nil {
		return 0, errors.Unwrap(err) // without the URL, which may have a secret
	}
	defer response.Body.Close()
	_, _ = io.CopyN(io.Discard, response.Body, maxApprovalBodySize) // only to reuse the connection
	return response.StatusCode, nil
}

// approvalError means that an endpoint has neither approved nor refused.
type approvalError struct {
	endpoint string
	cause    error
}

// Error implements error.
func (e *approvalError) Error() string {
	return fmt.Sprintf("the approval endpoint %s has failed: %v", e.endpoint, e.cause)
}

// refusalCache remembers the latest refusals. When the current generation is full, it replaces the previous one. The zero value is
// ready to use.
type refusalCache struct {
	mu                sync.Mutex
	current, previous map[string]cachedRefusal
}

type cachedRefusal struct {
	err   error
	until time.Time
}

func (c *refusalCache) get(name string, now time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	r, ok := c.current[name]
	if !ok {
		r = c.previous[name]
	}
	if now.Before(r.until) {
		return r.err
	}
	return nil
}

func (c *refusalCache) put(name string, err error, until time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == nil || len(c.current) >= refusalsPerGeneration {
		c.previous = c.current
		c.current = map[string]cachedRefusal{}
	}
	c.current[name] = cachedRefusal{err: err, until: until}
}
