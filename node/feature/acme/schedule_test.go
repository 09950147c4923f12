package acme

import (
	"crypto/x509"
	"math/big"
	"testing"
	"time"

	"github.com/mholt/acmez/v3/acme"
)

func testTime(after time.Duration) time.Time {
	return time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC).Add(after)
}

func testLeaf(life time.Duration) *x509.Certificate {
	return &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: testTime(0), NotAfter: testTime(life)}
}

func testWindow(start, end time.Duration) *acme.RenewalInfo {
	info := &acme.RenewalInfo{}
	info.SuggestedWindow.Start = testTime(start)
	info.SuggestedWindow.End = testTime(end)
	return info
}

func TestRenewalTime(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		life     time.Duration
		info     *acme.RenewalInfo
		from, to time.Duration
	}{
		"no ARI":                 {300 * day, nil, 194 * day, 206 * day},
		"no ARI, short-lived":    {100 * time.Hour, nil, 48 * time.Hour, 52 * time.Hour},
		"failed query":           {300 * day, &acme.RenewalInfo{}, 194 * day, 206 * day},
		"window":                 {90 * day, testWindow(40*day, 42*day), 40 * day, 42 * day},
		"whole lifetime":         {120 * time.Second, testWindow(0, 120*time.Second), 40 * time.Second, 90 * time.Second},
		"window after expiry":    {120 * day, testWindow(130*day, 131*day), 90 * day, 90 * day},
		"window before issuance": {120 * day, testWindow(-2*day, -day), 30 * day, 30 * day},
	} {
		times := map[time.Time]bool{}
		for range 100 {
			at := scheduleAfterIssuance(testLeaf(c.life), "", c.info, testTime(0)).RenewAt
			times[at] = true
			if at.Before(testTime(c.from)) || at.After(testTime(c.to)) {
				t.Fatalf("%s: renewal after %v, want %v to %v", name, at.Sub(testTime(0)), c.from, c.to)
			}
		}
		if c.from != c.to && len(times) == 1 {
			t.Errorf("%s: no jitter", name)
		}
	}
}

func TestRenewalInfoUpdates(t *testing.T) {
	t.Parallel()
	leaf := testLeaf(90 * day)
	now := testTime(day)
	s := scheduleAfterIssuance(leaf, "", testWindow(59*day, 61*day), testTime(0))
	if s.needsRenewalInfoCheck(testTime(11*time.Hour)) || !s.needsRenewalInfoCheck(testTime(12*time.Hour)) {
		t.Errorf("next query at %v, want after 12 hours", s.CheckAt)
	}
	chosen := s.RenewAt
	for retryAfter, want := range map[time.Duration]time.Duration{time.Second: time.Minute, time.Hour: time.Hour, 9 * day: day} {
		info := testWindow(59*day, 61*day)
		info.RetryAfter = new(now.Add(retryAfter))
		s.applyRenewalInfo(info, leaf, now)
		if s.RenewAt != chosen || s.CheckAt.Sub(now) != want {
			t.Errorf("Retry-After %v: %+v; want the same renewal time and a query after %v", retryAfter, s, want)
		}
	}
	s.applyRenewalInfo(testWindow(time.Hour, 2*time.Hour), leaf, now)
	if s.nextOrderTime(true, "", now).After(now) {
		t.Errorf("renewal at %v although the window has passed", s.RenewAt)
	}
}

func TestBackoff(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		transient bool
		leaf      *x509.Certificate
		want      []time.Duration
	}{
		"rejected":    {false, testLeaf(90 * day), []time.Duration{time.Minute, 10 * time.Minute, 100 * time.Minute, 2 * time.Hour, 2 * time.Hour}},
		"transient":   {true, nil, []time.Duration{15 * time.Second, time.Minute, 10 * time.Minute, time.Hour, time.Hour}},
		"short-lived": {false, testLeaf(20 * time.Hour), []time.Duration{time.Minute, 10 * time.Minute, time.Hour, time.Hour}},
	} {
		s := renewalSchedule{Ordering: true}
		now := testTime(0)
		for i, want := range c.want {
			s.recordFailure(c.transient, c.leaf, now)
			if got := s.nextOrderTime(c.leaf != nil, "", now).Sub(now); got < want || got > want+want/10 {
				t.Errorf("%s: delay %v after failure %d, want %v", name, got, i+1, want)
			}
		}
		if !s.nextOrderTime(true, "changed", now).IsZero() || !s.nextOrderTime(true, "", now.Add(-day)).IsZero() {
			t.Errorf("%s: the backoff outlasts a correction of the settings or of the clock", name)
		}
	}
}

func TestIssuerPausesAfterRepeatedRateLimits(t *testing.T) {
	t.Parallel()
	is := &issuer{}
	now := testTime(0)
	limit := testTime(day)
	for _, until := range []time.Time{limit, limit, {}, limit, limit} {
		is.recordAttempt(until, now)
		if is.remainingPause(now) > 0 {
			t.Fatal("limits for single names have paused the issuer")
		}
	}
	is.recordAttempt(limit, now)
	if is.remainingPause(now) != time.Minute {
		t.Errorf("paused until %v, want for a minute", is.pausedUntil)
	}
}
