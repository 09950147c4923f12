// Package upgradeorigin keeps the behavior of an installation's origin, the release that it was upgraded from, where 0.1.0 and 0.2.0 differ.
// That concerns the mapping of "hash ... consistent" without the parameter by=, and the runtime changes of upstreams without a zone
// (zoneless.go). An upgraded member of a cluster also keeps its share of the virtual IPs if its sites differ from those of the others.
//
// A node finds its own origin in the old process of an upgrade or in its data directory (evidence.go), and uses it at once. If an upstream
// depends on the default mapping, the node then asks the others (survey.go), and stores the origin of the majority in a document. All nodes
// follow that document, and backups have it. A new installation stores nothing.
package upgradeorigin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/retry"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/transport"
)

// origin is the release that an installation was upgraded from, or "" if that is unknown. Its values are stored and sent.
type origin string

const (
	origin010 origin = "0.1.0"
	origin020 origin = "0.2.0"
	originNew origin = "new" // 0.3.0 or later was installed first
)

// originOfVersion returns the origin of what has run the given version of weir, or "" if the version does not tell.
func originOfVersion(version string) origin {
	if o := origin(version); o == origin010 || o == origin020 {
		return o
	}
	return ""
}

// defaultMapping returns the argument for SetDefaultHashMapping.
func (o origin) defaultMapping() config.HashMapping {
	if o == origin010 {
		return config.HashByName
	}
	return ""
}

// document is the origin on which the nodes have agreed.
type document struct {
	Origin origin `json:"origin"`
}

var storedOrigin = store.Document[document]{Key: "upstream/hash-mapping", Version: 1, IncludeInBackup: true}

// localState is what a node keeps in stateFile, and hands over in an upgrade.
type localState struct {
	Origin origin `json:"origin"`
	// Unconfirmed means that Origin is this node's own evidence. It precedes the document, which may be left from an earlier upgrade
	// that was undone, until the other nodes have been asked.
	Unconfirmed bool   `json:"unconfirmed,omitempty"`
	LegacyBoot  uint64 `json:"legacy_boot"` // the transport.Identity.LegacyBoot for which the evidence was read
	// InheritedIndex is the last log entry from the time of 0.1.0, until the edits that were inactive then have been reset.
	InheritedIndex uint64 `json:"inherited_index,omitempty"`
	// WasMember means that the node was in its cluster before it was upgraded to 0.3.0.
	WasMember bool `json:"was_member,omitempty"`
}

const (
	stateFile    = "hash-mapping.json"
	handoverKind = 1092

	// kindInheritedMapping is the kind of the notice about upstreams that have the mapping of 0.1.0.
	kindInheritedMapping = "inherited_hash_mapping"
	maxNotices           = 10

	minRetryDelay = 200 * time.Millisecond
	maxRetryDelay = 10 * time.Second
)

var problemKinds = admin.ProblemKinds{
	kindInheritedMapping: {
		Severity:  admin.Notice,
		Component: "upstream",
		Action:    `once all nodes are upgraded, add "by=name" to its "hash" directive, which moves no keys, or "by=address"`,
	},
}

// Service is the admin.Feature that finds and applies the origin.
type Service struct {
	admin.BaseFeature
	env           *admin.Env
	cluster       clusterAPI
	balancer      balancerAPI
	syncer        syncerAPI
	file          *durable.File[localState]
	configChanged chan struct{}
	// lacksEvidence means that an earlier release has used the data directory, but has not left its version there.
	lacksEvidence bool
	// hasNewEvidence means that an earlier release has run since this node last recorded its origin.
	hasNewEvidence bool
	isUpgrade      bool

	mu        sync.Mutex
	local     localState
	suspended []config.UpstreamKey // the argument of the last SuspendServerEdits
}

// New returns the Service of a node whose cluster is not open yet. oldProcessVersion is "" unless an upgrade has started this process.
func New(env *admin.Env, legacyBoot uint64, oldProcessVersion string) *Service {
	s := &Service{
		env:           env,
		cluster:       env.Cluster,
		balancer:      env.Balancer,
		syncer:        env.Syncer,
		file:          durable.NewFile[localState](env.Files, stateFile, 1),
		configChanged: make(chan struct{}, 1),
		isUpgrade:     oldProcessVersion != "",
	}
	s.findOwnOrigin(legacyBoot, oldProcessVersion)
	env.Cluster.Handle(rpcOrigin, func(context.Context, transport.RemoteNode, []byte) ([]byte, error) {
		return []byte(s.state().Origin), nil
	})
	env.Cluster.AddBeforeServingHook(s.prepareToServe)
	return s
}

func (s *Service) state() localState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.local
}

// update changes the local state, lets a confirmed one follow the document, and passes the result to the balancer.
func (s *Service) update(change func(*localState)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.local)
	if !s.local.Unconfirmed {
		stored, _, _ := storedOrigin.Read(s.cluster.Store()) // an unreadable document changes nothing
		s.local.Origin = cmp.Or(stored.Origin, s.local.Origin)
	}
	if s.local.LegacyBoot != 0 {
		s.file.Set(s.local)
	}
	if err := s.balancer.SetDefaultHashMapping(s.local.Origin.defaultMapping()); err != nil {
		s.env.Log.Logf(errorlog.Error, 0, "cannot change the default mapping of consistent hashes: %v", err)
	}
}

func (s *Service) followDocument() { s.update(func(*localState) {}) }

// StateLoaded implements admin.StateListener.
func (s *Service) StateLoaded() {
	s.recordMembership()
	if s.state().WasMember {
		s.syncer.AcceptOtherSites()
	}
	s.markInheritedEdits()
	s.suspendInheritedEdits()
}

// prepareToServe takes the origin of the majority before the first client. In an upgrade clients are already waiting, so the node goes on
// with its own for now.
func (s *Service) prepareToServe() {
	s.followDocument()
	local := s.state()
	isInDoubt := local.Origin == "" || (local.Unconfirmed && !s.isUpgrade)
	if !isInDoubt || !s.isNeeded() {
		return
	}
	stored, _, _ := storedOrigin.Read(s.cluster.Store()) // it only breaks a tie
	votes, _ := s.survey(s.cluster.Context())
	s.update(func(l *localState) { l.Origin = elect(append(votes, local.Origin), stored.Origin, local.Origin) })
}

func (s *Service) isNeeded() bool { return len(s.balancer.UsersOfDefaultHashMapping()) > 0 }

// ConfigChanged implements admin.ConfigListener.
func (s *Service) ConfigChanged(*config.Config) {
	s.suspendInheritedEdits()
	select {
	case s.configChanged <- struct{}{}:
	default:
	}
}

// Controllers implements admin.Feature.
func (s *Service) Controllers() []admin.Controller {
	return []admin.Controller{
		{Name: "default hash mapping", Run: s.run, PrimaryOnly: true},
		{Name: "reset of inactive changes", Run: s.resetInheritedEdits, PrimaryOnly: true},
	}
}

func (s *Service) run(ctx context.Context) {
	s.warnIfEvidenceIsMissing()
	backoff := retry.Backoff{Min: minRetryDelay, Max: maxRetryDelay}
	failures := 0
	isDue := true
	var retryDue <-chan time.Time
	for {
		changed := s.cluster.Store().Changed()
		s.followDocument()
		if isDue && !s.agree(ctx) {
			failures++
			retryDue = time.After(backoff.Delay(failures))
		}
		isDue = true
		select {
		case <-ctx.Done():
			return
		case <-changed:
			isDue = false
		case <-s.configChanged:
		case <-retryDue:
		}
	}
}

// agree makes sure that the nodes have one origin, if an upstream needs it. It returns false if it must be repeated.
func (s *Service) agree(ctx context.Context) bool {
	local := s.state()
	stored, revision, err := storedOrigin.Read(s.cluster.Store())
	isAgreed := !local.Unconfirmed && (revision != 0 || local.Origin == originNew)
	if err != nil || isAgreed || !s.isNeeded() {
		return true
	}
	limit, cancel := context.WithTimeout(ctx, admin.QuorumTimeout)
	defer cancel()
	syncErr := s.cluster.Store().Sync(limit)
	if s.cluster.Store().Revision(storedOrigin.Key) != revision {
		return false
	}
	votes, isComplete := s.survey(ctx)
	winner := elect(append(votes, local.Origin), stored.Origin, local.Origin)
	if syncErr != nil || !isComplete {
		s.update(func(l *localState) { l.Origin = cmp.Or(l.Origin, winner) })
		return false
	}
	winner = cmp.Or(winner, originNew)
	if winner != cmp.Or(stored.Origin, originNew) {
		_, err = s.cluster.Store().Write(limit, storedOrigin.Put(&document{Origin: winner}).If(revision))
	}
	isDone := err == nil || errors.Is(err, store.ErrConflict) // another node was faster
	s.update(func(l *localState) {
		l.Origin = winner
		l.Unconfirmed = l.Unconfirmed && !isDone
	})
	return isDone
}

// Handover implements admin.HandoverSource.
func (s *Service) Handover() admin.Handover {
	save := func(w io.Writer) error { return json.NewEncoder(w).Encode(s.state()) }
	return admin.Handover{Kind: handoverKind, Save: save, Load: s.loadHandover}
}

func (s *Service) loadHandover(text []byte) error {
	var old localState
	if err := json.Unmarshal(text, &old); err != nil {
		return fmt.Errorf("cannot read the old process's default mapping of consistent hashes: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.local.WasMember = s.local.WasMember || old.WasMember
	if old.Origin != "" {
		s.local.Origin = old.Origin
		s.local.Unconfirmed = old.Unconfirmed
		s.local.InheritedIndex = old.InheritedIndex
	}
	return nil
}

// AdjustRestore implements admin.RestoreAdjuster. A backup that 0.1.0 has made gives a new installation that origin.
func (s *Service) AdjustRestore(plan *store.Import) (warnings []string, err error) {
	_, revision, _ := plan.Get(storedOrigin.Key)
	isNew := cmp.Or(s.state().Origin, originNew) == originNew
	if revision == 0 && isNew && originOfVersion(plan.WeirVersion) == origin010 {
		plan.Put(storedOrigin.Put(&document{Origin: origin010}))
	}
	return nil, nil
}

// ReplicatedNotices implements admin.NoticeSource. It names the upstreams that have the mapping of 0.1.0. An Ingress cannot choose another.
func (s *Service) ReplicatedNotices() (list []admin.Problem) {
	if s.state().Origin != origin010 || s.cluster.IsReplica() {
		return nil
	}
	keys := s.balancer.UsersOfDefaultHashMapping()
	for _, key := range keys[:min(len(keys), maxNotices)] {
		text := fmt.Sprintf("upstream %s uses by=name for its consistent hash", key)
		list = append(list, problemKinds.New(kindInheritedMapping, string(key), text, "it keeps the mapping of weir 0.1.0"))
	}
	return list
}
