package acme

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/store"
)

// While an order fails because of some of its names, the others get a partial certificate. The complete order keeps its own retries and
// its error in the status. A partial order is placed only when one of its names needs a certificate, so names that fail in turn cannot
// use up the CA's limit on certificates.

const (
	// partialGracePeriod is how long a complete certificate is kept after its renewal is due. It outlasts an attempt with each challenge.
	partialGracePeriod = 15 * time.Minute
	// maxPartialRetryDelay limits partialSchedule.RetryAt, which a wrong clock may have set.
	maxPartialRetryDelay = 2 * time.Hour
)

// partialSchedule records when a certificate is next ordered without its failing names.
type partialSchedule struct {
	FailingNames []string  `json:"failing_names,omitempty"` // sorted
	OrderAt      time.Time `json:"order_at,omitzero"`       // zero if no name fails, or all do

	// Failed partial orders since the current certificate was issued.
	Failures int       `json:"failures,omitempty"`
	RetryAt  time.Time `json:"retry_at,omitzero"`
	// RateLimitedUntil lacks the limits that the CA has put on the failing names.
	RateLimitedUntil rateLimits `json:"rate_limited_until,omitempty"`
}

func (p *partialSchedule) isScheduled() bool { return !p.OrderAt.IsZero() }

func (p *partialSchedule) addFailingNames(names []string) {
	p.FailingNames = slices.Compact(slices.Sorted(slices.Values(slices.Concat(p.FailingNames, names))))
}

// isPartial reports whether the job orders without some of the configured names.
func (j *certificateJob) isPartial() bool { return len(j.omittedNames) > 0 }

// describeOmittedNames returns the part of a message that tells a partial order from a complete one.
func (j *certificateJob) describeOmittedNames() string {
	if !j.isPartial() {
		return ""
	}
	return " without " + strings.Join(j.omittedNames, ", ")
}

// isPartialOrderDue reports whether to place or resume a partial order. It precedes a retry of the complete one, which is likely to fail.
func (j *certificateJob) isPartialOrderDue(now time.Time) bool {
	p := &j.schedule.Partial
	switch {
	case j.renewalRequested || !p.isScheduled():
		return false
	case j.schedule.Ordering && j.order != nil:
		return len(j.order.OmittedNames) > 0
	}
	return !p.OrderAt.After(now)
}

// validNames returns the configured names that do not fail.
func (j *certificateJob) validNames() []string {
	return slices.DeleteFunc(slices.Clone(j.conf.Names), func(name string) bool {
		return slices.Contains(j.schedule.Partial.FailingNames, name)
	})
}

// renewPartially orders a certificate without the failing names.
func (j *certificateJob) renewPartially(ctx context.Context) error {
	conf := *j.conf
	conf.Names = j.validNames()
	if !slices.Contains(conf.Names, conf.Subject) {
		conf.Subject = conf.Names[0]
	}
	j.conf = &conf
	j.omittedNames = j.schedule.Partial.FailingNames
	failures, err := j.tryIssuers(ctx)
	if failures == nil {
		return err
	}
	failure := combineFailures(failures)
	now := time.Now()
	p := &j.schedule.Partial
	p.addFailingNames(failure.names)
	steps := []time.Duration{15 * time.Second, time.Minute, 10 * time.Minute, time.Hour}
	p.RetryAt = retryTime(steps[min(max(p.Failures, 0), len(steps)-1)], j.leaf, now)
	p.Failures++
	if len(failure.names) == 0 {
		p.RetryAt = later(p.RetryAt, failure.rateLimitedUntil)
	}
	j.schedule.Ordering = false
	j.schedulePartialOrder(now)
	status := j.statusWithLastError()
	status.LastError = "the order" + j.describeOmittedNames() + " has failed too: " + failure.text
	status.LastErrorAt = now
	if err := j.commit(ctx, j.order.toStoreWrite(j.conf.ID), certs.PutStatus(j.conf.ID, status)); err != nil {
		return fmt.Errorf("%s; cannot save the failure in the certificate's status: %w", status.LastError, err)
	}
	j.logf(errorlog.Error, "%s; next attempt at %s", status.LastError, formatTime(status.NextRenewal))
	return nil
}

// recordFailingNames schedules the partial order after the complete one has failed because of names, which may be none.
func (j *certificateJob) recordFailingNames(names []string, now time.Time) {
	if len(j.conf.Names) == 1 {
		return
	}
	p := &j.schedule.Partial
	if j.followsOperatorAction() {
		p.Failures = 0
		p.RetryAt = time.Time{}
	}
	if j.renewalRequested && len(j.missingNames) == 0 { // repeated requests for a failing name must not replace a partial certificate
		j.schedule.RenewAt = earlier(j.schedule.RenewAt, now)
	}
	// An attempt may end at its first failing name. The others are therefore forgotten only while no partial order is looking for them.
	isSearching := p.isScheduled() && p.Failures > 0 && !p.OrderAt.After(later(p.RetryAt, now))
	switch {
	case len(names) > 0 && !isSearching:
		p.FailingNames = nil
	case len(p.FailingNames) == 0: // a release before 0.3.0 has stored the schedule last
		p.FailingNames = j.missingNames
	}
	p.addFailingNames(names)
	j.schedulePartialOrder(now)
}

// preferSecondAttempt postpones a partial order that would follow the first failure at once, if the failing names may validate at
// another node or with another challenge. The other names are waiting, so that challenge is tried without the usual delay.
func (j *certificateJob) preferSecondAttempt(failure *issuanceFailure, now time.Time) {
	s := &j.schedule
	if s.Failures != 1 || !s.Partial.isScheduled() || s.Partial.OrderAt.After(now) {
		return
	}
	hasOtherChallenge := slices.ContainsFunc(failure.names, func(name string) bool {
		return s.FailedValidations[failedValidationKey(j.issuer, name)] != "" && len(j.issuer.ChallengesFor(name)) > 1
	})
	switch {
	case failure.someNodesCannotAnswer:
		s.Partial.OrderAt = time.Time{}
	case hasOtherChallenge:
		s.Partial.OrderAt = time.Time{}
		s.RetryAt = now
		s.Rejections = 0 // the usual delays follow
	}
}

// schedulePartialOrder sets the time at which the first of the valid names needs a new certificate.
func (j *certificateJob) schedulePartialOrder(now time.Time) {
	p := &j.schedule.Partial
	names := j.validNames()
	if len(p.FailingNames) == 0 || len(names) == 0 {
		p.OrderAt = time.Time{}
		return
	}
	others := j.otherLeaves()
	var times []time.Time
	for _, name := range names {
		times = append(times, j.renewalTimeFor(name, others, now))
	}
	p.RetryAt = earlier(p.RetryAt, now.Add(maxPartialRetryDelay))
	p.OrderAt = later(slices.MinFunc(times, time.Time.Compare), p.RetryAt)
}

// renewalTimeFor returns when a name needs a new certificate. others may serve it in place of the current one.
func (j *certificateJob) renewalTimeFor(name string, others []*x509.Certificate, now time.Time) time.Time {
	if j.leaf != nil && certs.IsValidFor(j.store, j.leaf, name) {
		at := j.schedule.RenewAt
		if len(j.missingNames) == 0 {
			at = at.Add(min(partialGracePeriod, j.leaf.NotAfter.Sub(at)/4))
		}
		return at
	}
	at := now
	for _, leaf := range others {
		if certs.IsValidFor(j.store, leaf, name) {
			at = later(at, leaf.NotAfter.Add(-lifetime(leaf)/3))
		}
	}
	return at
}

// otherLeaves returns the certificates from the job's CAs that serve the names which the current one lacks. Before the first
// issuance, these are the ones that were ordered for other lists of names.
func (j *certificateJob) otherLeaves() (leaves []*x509.Certificate) {
	isFromOwnCA := func(uri string) bool {
		return slices.ContainsFunc(j.issuer.selfAndFallback(), func(is *issuer) bool { return is.URI == uri })
	}
	if j.leaf != nil {
		for _, c := range j.retained {
			if isFromOwnCA(c.IssuerURI) {
				leaves = append(leaves, c.Leaf)
			}
		}
		return leaves
	}
	for _, entry := range j.store.List(scheduleKeyPrefix) {
		id := strings.TrimPrefix(entry.Key, scheduleKeyPrefix)
		if strings.HasPrefix(id, config.OnDemandIDPrefix) {
			continue
		}
		// What cannot be read serves no name.
		if schedule, _, _ := scheduleDocument(id).Read(j.store); !isFromOwnCA(schedule.IssuerURI) {
			continue
		}
		if leaf, _ := certs.GetLeaf(j.store, id); leaf != nil {
			leaves = append(leaves, leaf)
		}
	}
	return leaves
}

// putPartialCertificate returns the writes for a new partial certificate, and makes next the job's schedule. The failures of the
// complete order stay in it and in the status.
func (j *certificateJob) putPartialCertificate(chain, key []byte, next renewalSchedule) ([]store.Write, error) {
	previous := j.schedule
	issued := certs.PartialCertificate{Chain: chain, Key: key, MissingNames: j.omittedNames, ReplacedIssuerURI: previous.IssuerURI}
	put, err := certs.PutPartialCertificate(j.store, j.conf.ID, issued)
	if err != nil {
		return nil, storeError{err}
	}
	next.orderFailures = previous.orderFailures
	next.FailedValidations = previous.FailedValidations
	next.Partial = partialSchedule{FailingNames: j.omittedNames, OrderAt: next.RenewAt}
	j.schedule = next
	return []store.Write{put, certs.PutStatus(j.conf.ID, j.statusWithLastError())}, nil
}

// statusWithLastError returns the status of a certificate whose complete order has failed in an earlier job.
func (j *certificateJob) statusWithLastError() certs.Status {
	status, _ := certs.GetStatus(j.store, j.conf.ID) // writing it repairs an unreadable one
	status.Issuer = j.currentIssuer().Name
	status.NextRenewal = j.schedule.orPartialOrderTime(j.schedule.RetryAt)
	return status
}

// orPartialOrderTime returns the time of the complete order, at, unless a partial order precedes it.
func (s *renewalSchedule) orPartialOrderTime(at time.Time) time.Time {
	if s.Partial.isScheduled() {
		return earlier(at, s.Partial.OrderAt)
	}
	return at
}
