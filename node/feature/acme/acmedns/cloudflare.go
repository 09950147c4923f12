package acmedns

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/libdns/cloudflare"
	"github.com/libdns/libdns"
	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

const (
	cloudflareTTL             = time.Minute // the lowest that all plans accept
	maxCloudflareResponseSize = 1 << 20
)

// NewCloudflare returns the Provider that calls Cloudflare's API. tokenFile is the text of the file with the API token.
func (e Env) NewCloudflare(conf *config.DNSProvider, tokenFile []byte, transport http.RoundTripper) (Provider, error) {
	token, err := parseToken(tokenFile)
	if err != nil {
		return nil, err
	}
	return func() Session {
		client := &cloudflareClient{http: &http.Client{Transport: transport}}
		api := &cloudflareAPI{provider: &cloudflare.Provider{APIToken: token, HTTPClient: client}, client: client, timeout: conf.Timeout}
		return e.newFollowingSession(api.change)
	}, nil
}

func parseToken(text []byte) (string, error) {
	text = config.NormalizeFileText(text)
	token := ascii.TrimSpace(text)
	if len(token) == 0 || bytes.ContainsFunc(token, func(c rune) bool { return c <= ' ' || c > '~' || c == '"' || c == '=' }) {
		return "", errors.New("the file must consist of a Cloudflare API token and nothing else")
	}
	return string(token), nil
}

// cloudflareAPI changes records in the zones that one token can edit.
type cloudflareAPI struct {
	provider *cloudflare.Provider
	client   *cloudflareClient
	timeout  time.Duration
}

// change adds or removes r in the closest enclosing zone. It asks the API and not the DNS for that zone, because a private network
// may have zones of its own.
func (a *cloudflareAPI) change(ctx context.Context, r Record, add bool) error {
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	for _, labelStart := range dns.Split(r.Name)[1:] {
		err := a.changeInZone(ctx, strings.TrimSuffix(r.Name[labelStart:], "."), r, add)
		switch {
		case err == nil, add && isDuplicateRecord(err):
			return nil
		case !isUnknownZone(err):
			return fmt.Errorf("the call to Cloudflare's API failed for %s: %w; check that the token has the permissions Zone:Read and DNS:Edit", r.Name, err)
		}
	}
	return fmt.Errorf("the token can read no Cloudflare zone for %s", r.Name)
}

func (a *cloudflareAPI) changeInZone(ctx context.Context, zone string, r Record, add bool) error {
	records := []libdns.Record{libdns.TXT{Name: libdns.RelativeName(r.Name, zone), TTL: cloudflareTTL, Text: r.Value}}
	if add {
		_, err := a.provider.AppendRecords(ctx, zone, records)
		return err
	}
	if _, err := a.provider.DeleteRecords(ctx, zone, records); err != nil {
		return err
	}
	return a.client.lastErr // the library takes a failed search for the record as an empty result
}

// The library has no typed errors, so these two match on the message.

func isUnknownZone(err error) bool { return strings.HasPrefix(err.Error(), "expected 1 zone, got 0") }

func isDuplicateRecord(err error) bool {
	return strings.Contains(err.Error(), "Code:81057 ") || strings.Contains(err.Error(), "Code:81058 ")
}

// cloudflareClient limits the size of responses, and records whether the last request has failed.
type cloudflareClient struct {
	http    *http.Client
	lastErr error
}

// Do implements cloudflare.HTTPClient.
func (c *cloudflareClient) Do(r *http.Request) (*http.Response, error) {
	response, err := c.http.Do(r)
	c.lastErr = err
	if err != nil {
		return nil, err
	}
	if response.StatusCode >= http.StatusBadRequest {
		c.lastErr = fmt.Errorf("HTTP status %d", response.StatusCode)
	}
	if c.lastErr != nil && !strings.Contains(response.Header.Get("Content-Type"), "json") { // the library would report only a syntax error
		response.Body.Close()
		return nil, c.lastErr
	}
	response.Body = http.MaxBytesReader(nil, response.Body, maxCloudflareResponseSize)
	return response, nil
}
