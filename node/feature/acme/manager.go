package acme

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/store"
)

const (
	// schedulerTickInterval is how often a node with ACME certificates checks whether it is the Raft leader and whether
	// an order or renewal check is due.
	schedulerTickInterval = 500 * time.Millisecond
	// maxJobsPerIssuer limits concurrent orders. It is per issuer, so that a CA that hangs delays only its own.
	maxJobsPerIssuer = 16
	// storeRetryDelay is the delay after a job that could not read or write the store, and so could not record a retry
	// time there.
	storeRetryDelay            = 5 * time.Second
	certificateCleanupInterval = time.Hour
)

// Options holds the dependencies of a Manager.
type Options struct {
	Store           *store.Store
	Responder       *Responder
	Cluster         Cluster
	ClientPortsOpen func() bool // reports whether this node accepts clients
	Log             *errorlog.Logger
	UserAgent       string
	Tasks           *task.Supervisor   // may be nil
	Audit           func(admin.Action) // may be nil
}

// Manager orders and renews the configured certificates while its node is the Raft leader.
type Manager struct {
	admin.BaseFeature
	opts          Options
	config        atomic.Pointer[Config] // the active configuration
	committed     *Config                // the last active one that was neither a canary nor a fallback, or nil; used only by Run
	configChanged chan struct{}
	tlsALPNLocks  nameLocks
}

// NewManager returns a Manager without a configuration.
func NewManager(o Options) *Manager { return &Manager{opts: o, configChanged: make(chan struct{}, 1)} }

// Controllers implements admin.Feature. The operations and health problems of certificates are in package certs.
func (m *Manager) Controllers() []admin.Controller {
	return []admin.Controller{{Name: "ACME manager", Run: m.Run, PrimaryOnly: true}}
}

// SetConfig activates a configuration. Running orders finish with the previous one.
func (m *Manager) SetConfig(c *Config) {
	m.config.Store(c)
	select {
	case m.configChanged <- struct{}{}:
	default:
	}
}

func (m *Manager) logf(level errorlog.Level, format string, args ...any) {
	m.opts.Log.Logf(level, 0, "acme: "+format, args...)
}

// Run works until ctx is done. Without ACME certificates it sets no timer.
func (m *Manager) Run(ctx context.Context) {
	for ctx.Err() == nil {
		var tick <-chan time.Time
		m.trackCommittedConfig()
		if m.config.Load().hasCertificates() || m.committed.hasCertificates() {
			m.fetchChallengesIfBehind(ctx)
			if m.opts.Store.IsLeader() && m.committed.hasCertificates() {
				m.runJobsWhileLeader(ctx)
			}
			tick = time.After(schedulerTickInterval)
		}
		select {
		case <-ctx.Done():
		case <-m.configChanged:
		case <-tick:
		}
	}
}

func (c *Config) hasCertificates() bool { return c != nil && len(c.source.ACMECertificates) > 0 }

// trackCommittedConfig updates m.committed, and reports whether that configuration is the active one. Orders follow it, so a canary
// keeps renewing the cluster's certificates, and orders none that the other nodes cannot validate yet.
func (m *Manager) trackCommittedConfig() (isActive bool) {
	active := m.config.Load()
	if !m.opts.Cluster.RunsCommittedConfig() || m.config.Load() != active { // an activation may end between the two calls
		return false
	}
	m.committed = active
	return true
}

// scheduler starts the certificate jobs that are due during one term of this node as Raft leader.
type scheduler struct {
	*Manager
	certificates    map[string]*certificateState // by certificate ID
	numJobsByIssuer map[string]int               // number of running certificate jobs, by issuer name
	jobResults      chan jobResult
	jobs            sync.WaitGroup
	nextCleanupTime time.Time

	// What isScanDue saw when it last returned true.
	scannedConfig *Config
	scannedStore  <-chan struct{} // from Store.Changed
	nextScanTime  time.Time
}

// certificateState is the scheduler's view of a certificate.
type certificateState struct {
	schedule          renewalSchedule
	scheduleRevision  uint64             // store revision of the schedule document
	cancelJob         context.CancelFunc // nil unless a job is running
	renewalRequest    uint64             // store revision of the "weir cert renew" request when the running job started, or 0
	consecutiveErrors int                // consecutive jobs that ended with an error
	retryAt           time.Time          // no job starts before this time; set after an error
}

type jobResult struct {
	*certificateJob
	err error
}

// runJobsWhileLeader runs the jobs that are due until this node loses its leadership.
func (m *Manager) runJobsWhileLeader(ctx context.Context) {
	s := &scheduler{Manager: m, certificates: map[string]*certificateState{}, numJobsByIssuer: map[string]int{}, jobResults: make(chan jobResult)}
	defer s.jobs.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	tick := time.NewTicker(schedulerTickInterval)
	defer tick.Stop()
	for ctx.Err() == nil && m.opts.Store.IsLeader() {
		isActive := m.trackCommittedConfig()
		if !m.committed.hasCertificates() {
			return
		}
		m.fetchChallengesIfBehind(ctx) // a new leader may still answer with what it had fetched
		s.cancelSupersededJobs()
		if s.isScanDue(m.committed, time.Now()) {
			s.startDueJobs(ctx, m.committed, time.Now())
		}
		if isActive {
			s.startCleanupIfDue(ctx, m.committed, time.Now())
		}
		select {
		case <-ctx.Done():
		case <-m.configChanged:
		case <-tick.C:
		case result := <-s.jobResults:
			s.finishJob(result)
			s.nextScanTime = time.Time{}
		}
	}
}

// scanIntervalPerCertificate limits how often the scheduler looks for due jobs while nothing changes. It has no effect on up to
// 100 certificates.
const scanIntervalPerCertificate = 4 * time.Millisecond

// isScanDue reports whether to look for due jobs now, and assumes that the caller then does so.
func (s *scheduler) isScanDue(cfg *Config, now time.Time) bool {
	storeChanged := s.opts.Store.Changed()
	if cfg == s.scannedConfig && storeChanged == s.scannedStore && now.Before(s.nextScanTime) {
		return false
	}
	s.scannedConfig = cfg
	s.scannedStore = storeChanged
	s.nextScanTime = now.Add(time.Duration(len(cfg.source.ACMECertificates)) * scanIntervalPerCertificate)
	return true
}

// startDueJobs starts as many jobs as the limit allows, those that have been due the longest first.
func (s *scheduler) startDueJobs(ctx context.Context, cfg *Config, now time.Time) {
	type dueJob struct {
		conf     *config.ACMECertificate
		dueSince time.Time
	}
	var due []dueJob
	stored := certs.IDs(s.opts.Store)
	for _, conf := range cfg.source.ACMECertificates {
		_, exists := slices.BinarySearch(stored, conf.ID)
		if at := s.nextJobTime(conf.ID, exists, cfg.issuers[conf.Issuer], now); !at.After(now) {
			due = append(due, dueJob{conf, at})
		}
	}
	slices.SortStableFunc(due, func(a, b dueJob) int { return a.dueSince.Compare(b.dueSince) })
	for _, d := range due {
		if s.numJobsByIssuer[d.conf.Issuer.Name] >= maxJobsPerIssuer {
			continue
		}
		s.startJob(ctx, d.conf, cfg.issuers[d.conf.Issuer])
	}
}

func (s *scheduler) startCleanupIfDue(ctx context.Context, cfg *Config, now time.Time) {
	if now.After(s.nextCleanupTime) {
		s.nextCleanupTime = now.Add(certificateCleanupInterval)
		s.jobs.Go(func() { s.opts.Tasks.Do("certificate cleanup", func() { s.deleteObsoleteCertificates(ctx, cfg, now) }) })
	}
}

func (s *scheduler) startJob(ctx context.Context, conf *config.ACMECertificate, is *issuer) {
	s.numJobsByIssuer[conf.Issuer.Name]++
	jobCtx, cancel := context.WithCancel(ctx)
	state := s.certificates[conf.ID]
	state.cancelJob = cancel
	state.renewalRequest = certs.RenewalRequestRevision(s.opts.Store, conf.ID)
	j := &certificateJob{manager: s.Manager, store: s.opts.Store, conf: conf, issuer: is}
	s.jobs.Go(func() {
		defer cancel()
		err := s.opts.Tasks.Run("certificate order", func() error { return j.run(jobCtx) })
		select {
		case s.jobResults <- jobResult{j, err}:
		case <-ctx.Done():
		}
	})
}

// cancelSupersededJobs ends the jobs whose certificate an operator has since asked to renew, because they may be waiting
// for a CA that has stalled.
func (s *scheduler) cancelSupersededJobs() {
	for id, state := range s.certificates {
		if state.cancelJob == nil {
			continue
		}
		if request := certs.RenewalRequestRevision(s.opts.Store, id); request != 0 && request != state.renewalRequest {
			state.cancelJob()
		}
	}
}

// nextJobTime returns when a certificate next needs a job.
func (s *scheduler) nextJobTime(id string, exists bool, is *issuer, now time.Time) time.Time {
	state := s.certificates[id]
	if state == nil {
		state = &certificateState{}
		s.certificates[id] = state
	}
	if state.cancelJob != nil || now.Before(state.retryAt) {
		return now.Add(schedulerTickInterval)
	}
	if _, revision, _ := s.opts.Store.Get(scheduleKeyPrefix + id); revision != state.scheduleRevision {
		// The error is ignored: an unreadable renewal schedule stays zero, which makes a job due at once, and that job
		// reports the error.
		state.schedule, state.scheduleRevision, _ = scheduleDocument(id).Read(s.opts.Store)
	}
	if certs.RenewalRequestRevision(s.opts.Store, id) != 0 {
		return time.Time{}
	}
	at := state.schedule.nextOrderTime(exists, is.settingsHash, now)
	switch {
	case state.schedule.needsRenewalInfoCheck(now):
		return earlier(at, now)
	case !exists && !state.schedule.Ordering:
		// New certificates queue behind overdue renewals, so that adding many sites cannot let existing certificates expire.
		return later(at, now)
	}
	return at
}

func (s *scheduler) finishJob(r jobResult) {
	state := s.certificates[r.conf.ID]
	state.cancelJob = nil
	s.numJobsByIssuer[r.conf.Issuer.Name]--
	switch {
	case r.err == nil:
		state.consecutiveErrors = 0
	case errors.Is(r.err, store.ErrConflict), errors.Is(r.err, context.Canceled):
		// Not a failure: another node has changed the certificate's renewal schedule, or the job was canceled.
		state.retryAt = time.Now().Add(schedulerTickInterval)
	default:
		delay := storeRetryDelay << min(state.consecutiveErrors, 6)
		state.consecutiveErrors = state.consecutiveErrors + 1
		state.retryAt = time.Now().Add(delay)
		r.logf(errorlog.Error, "%v; next attempt in %v", r.err, delay)
	}
}

// deleteObsoleteCertificates deletes certificates that the configuration no longer names. They are kept until they
// expire, so that reverting the configuration needs no new ACME order. They are also kept for a day after their last
// activity, because other nodes may have a newer configuration.
func (m *Manager) deleteObsoleteCertificates(ctx context.Context, cfg *Config, now time.Time) {
	configured := map[string]bool{}
	for _, c := range cfg.source.ACMECertificates {
		configured[c.ID] = true
	}
	for _, entry := range m.opts.Store.List(scheduleKeyPrefix) {
		id := strings.TrimPrefix(entry.Key, scheduleKeyPrefix)
		if configured[id] || !isCertificateObsolete(m.opts.Store, id, now) {
			continue
		}
		writes := append(certs.DeleteCertificate(id), orderDocument(id).Delete(), scheduleDocument(id).Delete().If(entry.Revision))
		if _, err := m.opts.Store.Write(ctx, writes...); err != nil {
			return // stop on a store error; the next deleteObsoleteCertificates call retries
		}
		m.logf(errorlog.Notice, "certificate %s: deleted, because it is no longer configured and is not valid", id)
	}
}

func isCertificateObsolete(st *store.Store, id string, now time.Time) bool {
	s, _, scheduleErr := scheduleDocument(id).Read(st)
	o, _, orderErr := orderDocument(id).Read(st)
	current, err := certs.GetCertificate(st, id)
	lastUse := later(s.FailedAt, o.StartedAt)
	if current != nil {
		lastUse = later(lastUse, current.Leaf.NotAfter)
	}
	return errors.Join(scheduleErr, orderErr, err) == nil && now.Sub(lastUse) > day
}
