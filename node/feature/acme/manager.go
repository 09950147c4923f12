package acme

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/store"
)

// Options holds the dependencies of a Manager.
type Options struct {
	Store           *store.Store
	Responder       *Responder
	Cluster         Cluster
	ClientPortsOpen func() bool // reports whether this node accepts clients
	Log             *errorlog.Logger
	UserAgent       string
	Keyval          KeyvalLookup
	Tasks           *task.Supervisor   // may be nil
	Audit           func(admin.Action) // may be nil

	// HasJoiningReplicas reports whether replicas of an Ingress controller are not members yet. They already get clients. It may be nil.
	HasJoiningReplicas func() bool
}

// Manager orders and renews the configured certificates while its node is the Raft leader.
type Manager struct {
	opts          Options
	config        atomic.Pointer[Config] // the active configuration
	committed     *Config                // the last active one that was neither a canary nor a fallback, or nil; used only by Run
	generation    atomic.Uint64          // counts the activated configurations
	configChanged chan struct{}
	tlsALPNLocks  nameLocks
	turns         nameLocks // see turn.go
}

// NewManager returns a Manager without a configuration.
func NewManager(o Options) *Manager { return &Manager{opts: o, configChanged: make(chan struct{}, 1)} }

// SetConfig activates a configuration. Running orders finish with the previous one.
func (m *Manager) SetConfig(c *Config) {
	m.config.Store(c)
	m.generation.Add(1)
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

func (c *Config) hasCertificates() bool { return c != nil && c.source.OrdersCertificates() }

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
