package acme

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/mholt/acmez/v3/acme"
)

// maxClockSkew is how far this node's clock may be from the CA's. Beyond it, renewal times are meaningless.
const maxClockSkew = 15 * time.Minute

// caSession is the connection to a CA for one attempt to order or check a certificate.
type caSession struct {
	*issuer
	client    *acme.Client
	transport *caTransport
	directory acme.Directory
	account   acme.Account
}

func newCASession(is *issuer, userAgent string) *caSession {
	t := &caTransport{next: is.transport}
	const noPolling = -1 // makes FinalizeOrder return the CA's first response; see poller
	client := &acme.Client{HTTPClient: t.httpClient(), UserAgent: userAgent, PollTimeout: noPolling}
	return &caSession{issuer: is, transport: t, client: client}
}

// connect fetches the CA's ACME directory and compares the CA's clock with this node's.
func (s *caSession) connect(ctx context.Context) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, s.URI, nil)
	if err != nil {
		return err
	}
	request.Header.Set("User-Agent", s.client.UserAgent)
	response, err := s.client.HTTPClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode >= 500 || response.StatusCode == http.StatusTooManyRequests {
		return fmt.Errorf("ACME directory %s returned HTTP status %d", s.URI, response.StatusCode)
	}
	if err := json.NewDecoder(response.Body).Decode(&s.directory); err != nil || s.directory.NewOrder == "" {
		return transientErrorf(`%s is not an ACME directory (status %d); check "uri"`, s.URI, response.StatusCode)
	}
	if s.directory.Meta == nil {
		s.directory.Meta = &acme.DirectoryMeta{}
	}
	if caTime, err := http.ParseTime(response.Header.Get("Date")); err == nil && time.Since(caTime).Abs() > maxClockSkew {
		return transientErrorf("this node's clock differs from the CA's by %v; synchronize it with NTP", time.Since(caTime).Abs().Round(time.Minute))
	}
	s.client.Directory = s.transport.serveDirectory(&s.directory)
	return nil
}

// isRejection reports whether err, from the session's last request, is the CA's definite refusal.
func (s *caSession) isRejection(err error) bool {
	return err != nil && !s.transport.classify(err, time.Now()).transient
}
