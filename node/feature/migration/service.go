// Package migration adopts a data directory that a release before 0.3.0 has used last, so that its state keeps its meaning. It runs once,
// at the first start, and records the outcome in the directory:
//
//   - Runtime changes that were inactive in 0.1.0 are reset (zoneless.go). evidence.go recognizes that release.
//   - A node that was a member keeps its share of the virtual IPs, even if its sites differ from those of the others.
package migration

import (
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/admin"
)

// outcomeFile has its name from 0.3.0, which stores more in it.
const outcomeFile = "hash-mapping.json"

// diskTimeout limits how long the start waits for the data directory.
const diskTimeout = 5 * time.Second

// outcome is the content of outcomeFile.
type outcome struct {
	LegacyBoot uint64 `json:"legacy_boot"` // the transport.Identity.LegacyBoot that was migrated
	// InheritedIndex is the last log entry from the time of 0.1.0, until the edits that were inactive then have been reset.
	InheritedIndex uint64 `json:"inherited_index,omitempty"`
	// WasMember means that the node was in its cluster at LegacyBoot.
	WasMember bool `json:"was_member,omitempty"`
}

// Service is the admin.Feature that migrates the data directory.
type Service struct {
	admin.BaseFeature
	env      *admin.Env
	writer   writerAPI
	cluster  clusterAPI
	balancer balancerAPI
	syncer   syncerAPI
	file     *durable.File[outcome]
	evidence *evidence // nil unless the migration is due

	mu        sync.Mutex
	outcome   outcome
	suspended []config.UpstreamKey // the argument of the last SuspendServerEdits
}

// Options holds the dependencies of a Service.
type Options struct {
	Cluster    clusterAPI
	Syncer     syncerAPI
	Balancer   balancerAPI
	Writer     writerAPI
	LegacyBoot uint64 // of the node's transport.Identity
}

// New returns the Service of a node whose cluster is not open yet.
func New(env *admin.Env, o Options) *Service {
	s := &Service{
		env:      env,
		writer:   o.Writer,
		cluster:  o.Cluster,
		balancer: o.Balancer,
		syncer:   o.Syncer,
		file:     durable.NewFile[outcome](env.Files, outcomeFile, 1),
	}
	if o.LegacyBoot != 0 {
		s.readDataDir(o.LegacyBoot)
	}
	return s
}

// readDataDir reads the outcome of the migration, or the evidence if that is still due.
func (s *Service) readDataDir(legacyBoot uint64) {
	var saved outcome
	var found *evidence
	err := durable.Run(s.env.Tasks, "migration", diskTimeout, func() error {
		_ = durable.ReadVersionedJSON(s.env.Host, s.file.Path(), 1, &saved) // without it, the evidence is read again
		if saved.LegacyBoot != legacyBoot {
			saved = outcome{LegacyBoot: legacyBoot}
			found = readEvidence(s.env.Host, s.env.DataDir(), string(s.cluster.SelfID()))
		}
		return nil
	})
	if err != nil {
		s.env.Log.Logf(errorlog.Warn, 0, "cannot find out which release has used the data directory; the next start tries again: %v", err)
		return
	}
	s.outcome = saved
	s.evidence = found
}

// StateLoaded implements admin.StateListener.
func (s *Service) StateLoaded() {
	if s.evidence != nil {
		s.update(s.migrate)
	}
	if s.currentOutcome().WasMember {
		s.syncer.AcceptOtherSites()
	}
	s.suspendInheritedEdits()
}

// migrate completes o. Raft must be open.
func (s *Service) migrate(o *outcome) {
	self, isKnown := s.cluster.State().Node(s.cluster.SelfID())
	wasRegistered := isKnown && self.Addr != "" && self.Boot <= o.LegacyBoot
	o.WasMember = wasRegistered && s.cluster.Config() != nil
	if s.evidence.shows010(o.WasMember) {
		o.InheritedIndex = max(s.cluster.Raft().Status().LastIndex, s.cluster.State().Index())
	}
}

func (s *Service) currentOutcome() outcome {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.outcome
}

// update changes the outcome and saves it.
func (s *Service) update(change func(*outcome)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.outcome)
	s.file.Set(s.outcome)
}

// ConfigChanged implements admin.ConfigListener.
func (s *Service) ConfigChanged(*config.Config) { s.suspendInheritedEdits() }

// Controllers implements admin.Feature.
func (s *Service) Controllers() []admin.Controller {
	return []admin.Controller{{Name: "reset of inactive changes", Run: s.resetInheritedEdits, PrimaryOnly: true}}
}
