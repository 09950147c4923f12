package acme

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/feature/certs"
)

// maxWaitingHandshakes limits the handshakes on one node that wait for an approval or a certificate.
const maxWaitingHandshakes = 1024

var errWaitTimeout = errors.New("the certificate was not issued in time")

// OnDemand supplies the certificates of servers with acme_on_demand. It implements tlsconfig.OnDemandSource.
type OnDemand struct {
	manager *Manager
	cache   *certificateCache
	stats   onDemandStats
	waiting atomic.Int32

	requestTurn chan struct{} // holds a value while this node stores a request; concurrent ones would only conflict

	mu       sync.Mutex
	attempts map[attemptKey]*requestAttempt
}

// requestAttempt is the approval and the request of a name, which concurrent handshakes share.
type requestAttempt struct {
	done chan struct{}
	err  error
}

type attemptKey struct {
	approver *approver
	name     string
}

// NewOnDemand returns the source for the configurations of m. parse parses a certificate that is to be served.
func NewOnDemand(m *Manager, parse func(chain, key []byte) (*tls.Certificate, error)) *OnDemand {
	return &OnDemand{
		manager:     m,
		cache:       newCertificateCache(m.opts.Store, parse),
		requestTurn: make(chan struct{}, 1),
		attempts:    map[attemptKey]*requestAttempt{},
	}
}

// Stored implements tlsconfig.OnDemandSource. It reads only the local store, so it needs neither a quorum nor the CA.
func (d *OnDemand) Stored(conf *config.OnDemand, name string) *tls.Certificate {
	entry, _ := d.cache.get(name) // Obtain reports the error
	if entry == nil {
		return nil
	}
	d.cache.recordUse(certificateUse{conf: conf, name: name, entry: entry}, d.manager.generation.Load(), time.Now())
	return entry.certificate
}

// Obtain implements tlsconfig.OnDemandSource.
func (d *OnDemand) Obtain(ctx context.Context, conf *config.OnDemand, name string) (*tls.Certificate, error) {
	c, err := d.obtain(ctx, conf, name)
	d.stats.recordResult(err)
	if err == nil {
		return c, nil
	}
	if errors.Is(err, errLimit) || errors.As(err, new(*approvalError)) {
		d.reportProblem(err.Error())
	}
	if conf.CheckName(name) != nil { // it may be any text
		return nil, fmt.Errorf("no on-demand certificate: %w", err)
	}
	return nil, fmt.Errorf("no on-demand certificate for %s: %w", name, err)
}

func (d *OnDemand) obtain(ctx context.Context, conf *config.OnDemand, name string) (*tls.Certificate, error) {
	cfg := d.manager.config.Load()
	a := cfg.approverFor(conf)
	if a == nil {
		return nil, errors.New("the configuration is being reloaded")
	}
	if err := a.knownRefusal(name, d.manager.opts.Keyval); err != nil {
		return nil, err
	}
	if reason := d.manager.opts.Cluster.SelfCapabilities().Lacks(capability.CanStore); reason != "" { // it would never get the certificate
		return nil, errors.New("this node " + reason)
	}
	defer d.waiting.Add(-1)
	if d.waiting.Add(1) > maxWaitingHandshakes {
		return nil, fmt.Errorf("%w: %d handshakes are waiting", errLimit, maxWaitingHandshakes)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, conf.Wait, errWaitTimeout)
	defer cancel()
	if err := d.requestOnce(ctx, cfg, a, name); err != nil {
		return nil, err
	}
	return d.awaitCertificate(ctx, name)
}

// requestOnce calls request, or waits for the handshake that is doing so.
func (d *OnDemand) requestOnce(ctx context.Context, cfg *Config, a *approver, name string) error {
	key := attemptKey{approver: a, name: name}
	d.mu.Lock()
	attempt, isRunning := d.attempts[key]
	if !isRunning {
		attempt = &requestAttempt{done: make(chan struct{})}
		d.attempts[key] = attempt
	}
	d.mu.Unlock()
	if isRunning {
		select {
		case <-attempt.done:
			return attempt.err
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	defer func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.attempts, key)
		close(attempt.done)
	}()
	deadline, _ := ctx.Deadline()
	shared, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline) // the others still wait if this client leaves
	defer cancel()
	attempt.err = d.request(shared, cfg, a, name)
	return attempt.err
}

// request asks for the approval of a name, and then for its certificate, unless that is requested already.
func (d *OnDemand) request(ctx context.Context, cfg *Config, a *approver, name string) error {
	st := d.manager.opts.Store
	c, err := d.validCertificate(name)
	if c != nil || err != nil || isRequested(st, name) {
		return err
	}
	schedule, _, err := scheduleDocument(config.OnDemandIDPrefix + name).Read(st)
	if err != nil {
		return err
	}
	if now := time.Now(); cfg.nextOnDemandOrderTime(&schedule, false, a.issuer, now).After(now) {
		return d.orderFailure(name)
	}
	if err := a.approve(ctx, name, d.manager.opts.Keyval); err != nil {
		return err
	}
	select {
	case d.requestTurn <- struct{}{}:
		defer func() { <-d.requestTurn }()
	case <-ctx.Done():
		return errWaitTimeout
	}
	return requestOrder(ctx, st, a, name, func() bool {
		c, _ := d.validCertificate(name)
		return c == nil
	})
}

// validCertificate returns the stored certificate for a name, or nil if there is none or it has expired.
func (d *OnDemand) validCertificate(name string) (*tls.Certificate, error) {
	entry, err := d.cache.get(name)
	if entry == nil || time.Now().After(entry.certificate.Leaf.NotAfter) {
		return nil, err
	}
	return entry.certificate, nil
}

// awaitCertificate waits until the certificate is stored, or the leader has ended the request without one.
func (d *OnDemand) awaitCertificate(ctx context.Context, name string) (*tls.Certificate, error) {
	st := d.manager.opts.Store
	for {
		changed := st.Changed()
		isPending := isRequested(st, name) // read first, because the certificate is stored before its request is deleted
		if c, err := d.validCertificate(name); c != nil || err != nil {
			return c, err
		}
		if !isPending {
			return nil, d.orderFailure(name)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// orderFailure returns the error for a name whose last order has failed.
func (d *OnDemand) orderFailure(name string) error {
	if schedule, _, err := scheduleDocument(config.OnDemandIDPrefix + name).Read(d.manager.opts.Store); err == nil {
		d.reportOutage(name, &schedule)
	}
	return fmt.Errorf(`its last order has failed; see "weir cert on-demand %s"`, name)
}

// reportOutage reports a problem if a certificate's orders have failed without a rejection. A rejection concerns one customer, but an
// outage of the CA or of the approval endpoint concerns all.
func (d *OnDemand) reportOutage(name string, schedule *renewalSchedule) {
	if schedule.Failures == 0 || schedule.Rejections > 0 {
		return
	}
	if status, err := certs.GetStatus(d.manager.opts.Store, config.OnDemandIDPrefix+name); err == nil {
		d.reportProblem("the order for " + name + " has failed: " + status.LastError)
	}
}

func (d *OnDemand) reportProblem(cause string) {
	if d.stats.recordProblem(cause, time.Now()) {
		d.manager.logf(errorlog.Warn, "on-demand certificates: %s", cause)
	}
}

// RunRenewals requests the renewal of the certificates that this node serves, until ctx is done.
func (d *OnDemand) RunRenewals(ctx context.Context) {
	var sweep <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-sweep:
			sweep = nil
			if d.cache.evictUnused(now) > 0 {
				sweep = time.After(cacheSweepInterval)
			}
		case use := <-d.cache.uses:
			if sweep == nil {
				sweep = time.After(cacheSweepInterval)
			}
			if err := d.requestRenewalIfDue(ctx, use, time.Now()); err != nil && ctx.Err() == nil {
				d.reportProblem(fmt.Sprintf("cannot request the renewal of %s: %v", use.name, err))
			}
		}
	}
}

func (d *OnDemand) requestRenewalIfDue(ctx context.Context, use certificateUse, now time.Time) error {
	cfg := d.manager.config.Load()
	a := cfg.approverFor(use.conf)
	if c, _ := d.validCertificate(use.name); c == nil || a == nil { // a handshake waits for the successor of an expired one
		return nil
	}
	st := d.manager.opts.Store
	schedule, _, err := scheduleDocument(config.OnDemandIDPrefix + use.name).Read(st)
	if err != nil {
		return err
	}
	d.reportOutage(use.name, &schedule)
	isDue := !cfg.nextOnDemandOrderTime(&schedule, true, a.issuer, now).After(now) || schedule.needsRenewalInfoCheck(now)
	if !isDue {
		return nil
	}
	use.entry.nextReport.Store(now.Add(dueReportInterval).UnixNano())
	if !d.manager.opts.Cluster.SelfCapabilities().Has(capability.Member | capability.FollowsLog) {
		return nil
	}
	return requestRenewal(ctx, st, a, use.name)
}
