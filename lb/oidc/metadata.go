package oidc

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/jwt"
)

// maxDocumentAge is the age at which the metadata and the keys are fetched again when they are needed.
const maxDocumentAge = time.Hour

// metadata is a provider's description of itself (OpenID Connect Discovery, section 3).
type metadata struct {
	Issuer                string `json:"issuer"`
	AuthorizationEndpoint string `json:"authorization_endpoint"`
	TokenEndpoint         string `json:"token_endpoint"`
	UserInfoEndpoint      string `json:"userinfo_endpoint"`
	EndSessionEndpoint    string `json:"end_session_endpoint"`
	KeysURL               string `json:"jwks_uri"`

	SigningAlgorithms    []string `json:"id_token_signing_alg_values_supported"`
	ClientAuthMethods    []string `json:"token_endpoint_auth_methods_supported"`
	CodeChallengeMethods []string `json:"code_challenge_methods_supported"`
	CallbackHasIssuer    bool     `json:"authorization_response_iss_parameter_supported"` // RFC 9207
}

func parseMetadata(text []byte, issuer string) (*metadata, error) {
	m := &metadata{}
	if err := json.Unmarshal(config.DecodeText(text), m); err != nil {
		return nil, fmt.Errorf("invalid metadata: %w", err)
	}
	if m.Issuer != issuer {
		return nil, fmt.Errorf(`the metadata has the issuer %.200q, which differs from "issuer" %q`, m.Issuer, issuer)
	}
	for _, endpoint := range []struct {
		name, url  string
		isOptional bool
	}{
		{name: "authorization_endpoint", url: m.AuthorizationEndpoint},
		{name: "token_endpoint", url: m.TokenEndpoint},
		{name: "jwks_uri", url: m.KeysURL},
		{name: "userinfo_endpoint", url: m.UserInfoEndpoint, isOptional: true},
		{name: "end_session_endpoint", url: m.EndSessionEndpoint, isOptional: true},
	} {
		if !isHTTPSURL(endpoint.url) && (endpoint.url != "" || !endpoint.isOptional) {
			return nil, fmt.Errorf("%q in the metadata is not an HTTPS URL: %.200q", endpoint.name, endpoint.url)
		}
	}
	return m, nil
}

func isHTTPSURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Scheme == "https" && isVisibleASCII(text)
}

// cachedDocument holds the last good version of a provider's document.
type cachedDocument[T any] struct {
	mu        task.SlowMutex // held during a fetch, whose result the waiting callers then share
	url       string
	value     *T
	fetchedAt time.Time
	err       error // of the last fetch
	failedAt  time.Time
}

// get fetches the document if there is none or isStale returns true. If that fails, it returns the last good version, if any,
// together with the error.
func (d *cachedDocument[T]) get(url string, isStale func(value *T, age time.Duration) bool, fetch func() (*T, error)) (*T, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.url != url {
		d.url = url
		d.value = nil
		d.err = nil
	}
	if d.value != nil && !isStale(d.value, time.Since(d.fetchedAt)) {
		return d.value, nil
	}
	if d.err != nil && time.Since(d.failedAt) < retryInterval {
		return d.value, d.err
	}
	value, err := fetch()
	d.err = err
	if err != nil {
		d.failedAt = time.Now()
		return d.value, err
	}
	d.value = value
	d.fetchedAt = time.Now()
	return value, nil
}

func (p *Provider) metadataNewerThan(ctx context.Context, maxAge time.Duration) (*metadata, error) {
	isStale := func(_ *metadata, age time.Duration) bool { return age > maxAge }
	return p.metadata.get(p.conf.ConfigURL, isStale, func() (*metadata, error) {
		return fetchDocument(ctx, p, p.conf.ConfigURL, func(text []byte) (*metadata, error) { return parseMetadata(text, p.conf.Issuer) })
	})
}

// getMetadata returns the provider's metadata. It fails only if that has never been fetched.
func (p *Provider) getMetadata(ctx context.Context) (*metadata, error) {
	m, err := p.metadataNewerThan(ctx, maxDocumentAge)
	if m != nil {
		return m, nil
	}
	return nil, err
}

// getKeys returns the provider's signing keys. It fetches them again if isUsable rejects the cached ones.
func (p *Provider) getKeys(ctx context.Context, m *metadata, isUsable func(*jwt.KeySet) bool) (*jwt.KeySet, error) {
	isStale := func(keys *jwt.KeySet, age time.Duration) bool {
		if age > maxDocumentAge {
			return true
		}
		return !isUsable(keys) && (p.keys.err != nil || p.mayRefetchKeys()) // after a failed fetch, the old keys prove nothing
	}
	keys, err := p.keys.get(m.KeysURL, isStale, func() (*jwt.KeySet, error) { return fetchDocument(ctx, p, m.KeysURL, jwt.ParseKeySet) })
	if err != nil && (keys == nil || !isUsable(keys)) {
		return nil, err
	}
	return keys, nil
}

// mayRefetchKeys limits how often tokens with unknown keys cause a fetch, because anyone can send a logout token.
func (p *providerState) mayRefetchKeys() bool {
	const interval, burst = 5 * time.Second, 3
	now := time.Now()
	if p.keyRefetchAt.Sub(now) > (burst-1)*interval {
		return false
	}
	if p.keyRefetchAt.Before(now) {
		p.keyRefetchAt = now
	}
	p.keyRefetchAt = p.keyRefetchAt.Add(interval)
	return true
}
