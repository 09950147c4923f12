package acme

import (
	"context"
	"errors"
	"time"
)

const (
	// pollTimeout is how long one attempt waits for the CA to validate, and again for it to issue.
	pollTimeout     = 5 * time.Minute
	minPollInterval = 250 * time.Millisecond
	// maxPollInterval also limits Retry-After, which may be far longer than the attempt.
	maxPollInterval = time.Minute
)

var errPollTimeout = errors.New("timed out waiting for the CA")

// poller paces the requests for a status that the CA has yet to change. It replaces the polling of acmez, which does not
// back off and does not look at the errors of challenges.
type poller struct {
	transport *caTransport
	start     time.Time
}

func newPoller(t *caTransport) *poller { return &poller{transport: t, start: time.Now()} }

// wait sleeps until the next request is due. It returns errPollTimeout once pollTimeout has passed.
func (p *poller) wait(ctx context.Context) error {
	elapsed := time.Since(p.start)
	if elapsed >= pollTimeout {
		return errPollTimeout
	}
	interval := max(minPollInterval, elapsed/4, p.transport.retryAfter)
	return sleep(ctx, min(interval, maxPollInterval, pollTimeout-elapsed))
}
