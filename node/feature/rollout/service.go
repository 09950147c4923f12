package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/bundle"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/store"
)

// Host is the local node, which validates and activates versions of the shared configuration.
type Host interface {
	// Validate loads configuration b as a dry run, without serving it, and returns its warnings.
	Validate(ctx context.Context, b *bundle.Bundle, o ValidateOptions) (warnings []string, err error)
	// Activate loads and serves the configuration that Service.TargetVersion returns, and then calls
	// Service.RecordActivation.
	Activate(ctx context.Context) error
	// Traffic returns what the node's clients have experienced since it started.
	Traffic() outcome.Traffic
	// InFlight returns the number of requests or stream sessions that have not ended.
	InFlight(outcome.TrafficKind) int
	// Ingress returns the addresses at which clients reach the node.
	Ingress() Ingress
	// IsDraining reports whether an operator has steered the clients away from the node.
	IsDraining() bool
	// IsReady reports whether the node should receive traffic.
	IsReady() bool
	// RecordEvent adds a phase of a rollout to the history of events.
	RecordEvent(rolloutID string, phase Phase, text string, isWarning bool)
}

// Cluster is the view of the other nodes.
type Cluster interface {
	SelfID() string
	SelfName() string
	// Members returns all nodes, including this one.
	Members() []Member
	// Call invokes an RPC method on another node and decodes its JSON response.
	Call(ctx context.Context, nodeID, method, request string, response any) error
	// CatchUpForWrite waits until the store has every acknowledged write. Without a quorum it returns an admin.Error.
	CatchUpForWrite(ctx context.Context) error
	// WriteError converts an expected error from a store write to an admin.Error for the operator.
	WriteError(ctx context.Context, err error) error
}

// Member is a node of the cluster.
type Member struct {
	ID, Name string
	Alive    bool

	Capabilities capability.Set
}

// Options holds the dependencies of a Service.
type Options struct {
	Store   *store.Store
	Host    Host
	Cluster Cluster
	Log     *errorlog.Logger
	Tasks   *task.Supervisor
	Audit   func(admin.Action) // may be nil
}

// Service runs the rollouts of the shared (cluster-wide) configuration on one node. Every node of a cluster has one,
// because any may be the leader. It is safe for concurrent use.
type Service struct {
	Options
	localState        localRolloutState
	wakeReconcileLoop chan struct{}
	decodedCatalog    atomic.Pointer[decodedCatalog]
}

// New returns a Service that does nothing until Run.
func New(o Options) *Service {
	s := &Service{Options: o, localState: localRolloutState{changed: make(chan struct{})}, wakeReconcileLoop: make(chan struct{}, 1)}
	s.localState.traffic.locationCounts = s.locationCounts
	return s
}

// Run applies rollouts on this node, and coordinates them while it is the leader, until ctx is done.
func (s *Service) Run(ctx context.Context) {
	var leader sync.WaitGroup
	leader.Go(func() { s.Tasks.Loop(ctx.Done(), "rollout coordinator", func() { s.runLeaderLoop(ctx) }) })
	s.Tasks.Loop(ctx.Done(), "configuration rollout", func() { s.runReconcileLoop(ctx) })
	leader.Wait()
}

// ReportRPC is the RPC method that returns a node's rollout status. Its request is a revision of the replicated version
// catalog, in decimal.
const ReportRPC = "config-report"

// HandleReportRPC serves ReportRPC.
func (s *Service) HandleReportRPC(ctx context.Context, request string) (any, error) {
	revision, err := strconv.ParseUint(request, 10, 64)
	if err != nil {
		return nil, err
	}
	return s.localReport(ctx, revision), nil
}

func (s *Service) requestReport(ctx context.Context, nodeID string, revision uint64) (*nodeReport, error) {
	if nodeID == s.Cluster.SelfID() {
		return s.localReport(ctx, revision), nil
	}
	r := &nodeReport{}
	err := s.Cluster.Call(ctx, nodeID, ReportRPC, strconv.FormatUint(revision, 10), r)
	return r, err
}

// Apply stores a new configuration version and starts its rollout, which continues in the background. If the request ID
// was used before, it returns the rollout that the earlier request started.
func (s *Service) Apply(ctx context.Context, w admin.WriteOptions, req *ApplyRequest) (Result, error) {
	r := s.newRollout(w, StoringFiles)
	r.WatchMS = *cmp.Or(req.WatchMS, new(DefaultCanaryPeriod.Milliseconds()))
	r.DryRun = req.DryRun
	r.SkipImpaired = req.SkipImpaired
	r.Force = req.Force
	r.ClosedLocations = req.ClosedLocations
	r.UploaderID = s.Cluster.SelfID()
	if err := cmp.Or(r.checkWatchPeriod(), closedLocations(r.ClosedLocations).validate()); err != nil {
		return Result{}, err
	}
	b := &req.Bundle
	if err := b.Validate(); err != nil {
		return Result{}, admin.Errorf(admin.BadRequest, "%v", err)
	}
	b.NodeDirs = s.nodeDirs()
	r.Candidate = storedVersion{
		Version: Version{Created: r.Started, Actor: r.Actor, Reason: r.Reason, Files: len(b.Files), Bytes: b.Size()},
		Digest:  b.Digest(),
	}
	var chunks chunkSet
	chunks, r.Candidate.Manifest = splitBundle(b)

	a := &s.localState
	a.update(func() { a.uploadingRolloutIDs = append(a.uploadingRolloutIDs, r.ID) })
	defer a.update(func() {
		i := slices.Index(a.uploadingRolloutIDs, r.ID)
		a.uploadingRolloutIDs = slices.Delete(a.uploadingRolloutIDs, i, i+1)
	})
	begin := func(c *versionCatalog) error {
		if earlier := c.runningRollout(); s.isAbandonedUpload(earlier) { // do not wait for the leader to notice
			c.advanceRollout(earlier.fail(fmt.Sprintf("node %s %s", s.Cluster.SelfName(), incompleteUpload)))
		}
		if err := c.requireCurrent(req.IfVersion); err != nil {
			return err
		}
		if c.runningRollout() != nil {
			return errRolloutRunning(c.runningRollout())
		}
		if c.version(c.Current).id().Digest == r.Candidate.Digest {
			return store.ErrUnchanged
		}
		c.beginRollout(r)
		return nil
	}
	c, err := s.updateCatalogIdempotently(ctx, r.ID, begin)
	if err == nil {
		c, err = s.restartUpload(ctx, c, &r, begin)
	}
	if err != nil {
		return Result{}, err
	}
	if started := c.rollout(r.ID); started != nil && started.Candidate.Digest != r.Candidate.Digest {
		return Result{}, admin.Errorf(admin.Conflict, "request ID %s was already used for different configuration files", r.ID)
	} else if started != nil && started.Phase == StoringFiles {
		c, err = s.upload(ctx, r.ID, chunks)
		if err != nil {
			return Result{}, err
		}
	}
	return s.resultWithDiff(ctx, c, r.ID, b), nil
}

func (r *Rollout) checkWatchPeriod() error {
	if r.WatchMS < 0 || r.WatchMS > MaxCanaryPeriod.Milliseconds() {
		return admin.Errorf(admin.BadRequest, "the time to watch a new configuration for errors (--watch) must be between 0 and %s", MaxCanaryPeriod)
	}
	return nil
}

// isAbandonedUpload reports whether r, which may be nil, waits for files from a command that has failed on this node.
func (s *Service) isAbandonedUpload(r *storedRollout) (abandoned bool) {
	if r == nil || r.Phase != StoringFiles || r.UploaderID != s.Cluster.SelfID() {
		return false
	}
	s.localState.withLock(func() { abandoned = !slices.Contains(s.localState.uploadingRolloutIDs, r.ID) })
	return abandoned
}

// uploadAttempts is how often an upload is tried, so that it outlasts a change of the leader.
const uploadAttempts = 3

// upload writes a rollout's configuration file chunks to the replicated store, and ends its StoringFiles phase.
func (s *Service) upload(ctx context.Context, id string, chunks chunkSet) (c *versionCatalog, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), uploadTimeout)
	defer cancel()
	mayHaveEnded := false // a write that ends the phase has an unknown outcome
	for attempt := range uploadAttempts {
		if attempt > 0 {
			err = s.Cluster.CatchUpForWrite(ctx)
			if err != nil {
				break
			}
		}
		err = storeChunks(ctx, s.Store, chunks)
		if err != nil {
			continue
		}
		c, err = updateCatalog(ctx, s.Store, func(c *versionCatalog) error {
			r := c.rollout(id)
			if r == nil { // the write that began the rollout has committed, but is not applied here
				return admin.Errorf(admin.NoQuorum, "this node does not follow the Raft log; nothing was changed, use another node")
			}
			if r.Phase != StoringFiles {
				return store.ErrUnchanged
			}
			r.Phase = Validating
			return nil
		})
		if err == nil {
			break
		}
		mayHaveEnded = mayHaveEnded || errors.As(err, new(*consensus.OutcomeUnknownError))
	}
	if err != nil && mayHaveEnded {
		return nil, errOutcomeUnknown(id)
	}
	return c, s.convertStoreError(ctx, err, id)
}

func (s *Service) newRollout(w admin.WriteOptions, phase Phase) storedRollout {
	return storedRollout{Rollout: Rollout{
		ID: w.RequestID, Phase: phase, Started: time.Now().UTC().Truncate(time.Second), Actor: w.Actor + " on " + s.Cluster.SelfName(), Reason: w.Reason,
	}}
}

func errRolloutRunning(r *storedRollout) error {
	if r.Rollback || r.Phase == RollingBack {
		return admin.Errorf(admin.Conflict, "a rollback is in progress; repeat the command when it has ended")
	}
	return admin.Errorf(admin.Conflict, `a rollout by %s is in progress (%s); wait for it, or abort it with "weir config rollback"`, r.Actor, r.Phase)
}

// updateCatalogIdempotently applies do to the versionCatalog and commits it, unless requestID has already started or aborted a
// rollout. This makes retried requests idempotent.
func (s *Service) updateCatalogIdempotently(ctx context.Context, requestID string, do func(*versionCatalog) error) (*versionCatalog, error) {
	if err := s.Cluster.CatchUpForWrite(ctx); err != nil {
		return nil, err
	}
	writeCtx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	c, err := updateCatalog(writeCtx, s.Store, func(c *versionCatalog) error {
		if c.rollout(requestID) != nil {
			return store.ErrUnchanged
		}
		if slices.Contains(c.OlderRequestIDs, requestID) {
			return errRolloutDropped(requestID)
		}
		return do(c)
	})
	return c, s.convertStoreError(ctx, err, requestID)
}

// convertStoreError converts a store error for the operator. If the write's outcome is unknown, the error gives
// requestID, not the Raft command's ID, as the ID to retry with.
func (s *Service) convertStoreError(ctx context.Context, err error, requestID string) error {
	if err == nil {
		return nil
	}
	err = s.Cluster.WriteError(ctx, err)
	if admin.CodeOf(err) == admin.OutcomeUnknown {
		return errOutcomeUnknown(requestID)
	}
	return err
}

func errOutcomeUnknown(requestID string) error {
	return &admin.Error{Code: admin.OutcomeUnknown, RequestID: requestID, Text: `outcome unknown: the rollout may have started; see "weir config status"`}
}

// resultWithDiff returns the rollout with the given ID, and the diff from the previous version to b. b may be nil.
func (s *Service) resultWithDiff(ctx context.Context, c *versionCatalog, id string, b *bundle.Bundle) Result {
	r := c.rollout(id)
	if r == nil {
		return Result{
			Diff:        Diff{From: c.Current, To: c.Current, Files: []bundle.FileChange{}},
			Unconfirmed: nodesNotRunning(s.collectNodeReports(ctx, 0), c.Current),
		}
	}
	result := Result{Rollout: &r.Rollout, Diff: Diff{From: r.Previous, To: r.Version, Files: []bundle.FileChange{}}}
	if b != nil {
		from, _ := readBundle(s.Store, c.version(r.Previous)) // ignore the error: an unreadable previous version must not block its replacement
		result.Diff.Files = bundle.Diff(from, b)
	}
	return result
}

// findVersion returns a stored version, or the current one if number is 0.
func (c *versionCatalog) findVersion(number int) (*storedVersion, error) {
	if v := c.version(cmp.Or(number, c.Current)); v != nil {
		return v, nil
	}
	if number == 0 {
		return nil, admin.Errorf(admin.NotFound, `the cluster has no shared configuration yet; create it with "weir config apply PATH"`)
	}
	err := admin.Errorf(admin.NotFound, "version %d not found", number)
	for _, v := range c.Versions {
		err.Known = append(err.Known, strconv.Itoa(v.Number))
	}
	return nil, err
}

func (s *Service) loadVersion(number int) (*storedVersion, *bundle.Bundle, error) {
	c, err := readCatalog(s.Store)
	if err != nil {
		return nil, nil, err
	}
	v, err := c.findVersion(number)
	if err != nil {
		return nil, nil, err
	}
	b, err := readBundle(s.Store, v)
	return v, b, err
}

// ShowVersion returns the files of a version, or of the current one if number is 0.
func (s *Service) ShowVersion(number int) (VersionContents, error) {
	v, b, err := s.loadVersion(number)
	if err != nil {
		return VersionContents{}, err
	}
	return VersionContents{Version: v.Number, Dir: b.Dir, Main: b.Main, Files: b.RedactedFiles()}, nil
}

// Diff compares two versions. to == 0 selects the current version, and from == 0 the predecessor of version to.
func (s *Service) Diff(from, to int) (Diff, error) {
	v, after, err := s.loadVersion(to)
	if err != nil {
		return Diff{}, err
	}
	var before *bundle.Bundle
	if number := cmp.Or(from, v.Previous); number != 0 {
		_, before, err = s.loadVersion(number)
		if err == nil {
			from = number
		} else if from != 0 || admin.CodeOf(err) != admin.NotFound { // if from was omitted and the previous version has been deleted, that is not an error
			return Diff{}, err
		}
	}
	return Diff{From: from, To: v.Number, Files: bundle.Diff(before, after)}, nil
}

// DiffWithCurrent compares the current version, if there is one, with files that are not stored.
func (s *Service) DiffWithCurrent(b *bundle.Bundle) (Diff, error) {
	if err := b.Validate(); err != nil {
		return Diff{}, admin.Errorf(admin.BadRequest, "%v", err)
	}
	v, current, err := s.loadVersion(0)
	if err != nil && admin.CodeOf(err) != admin.NotFound {
		return Diff{}, err
	}
	return Diff{From: v.id().Number, Files: bundle.Diff(current, b)}, nil
}

// awaitRolloutTimeout bounds how long AwaitRollout waits.
const awaitRolloutTimeout = 5 * time.Second

// AwaitRollout returns a recent rollout once its phase differs from known, or after a few seconds. It fails instead if this node
// cannot learn of the next phase.
func (s *Service) AwaitRollout(ctx context.Context, id string, known Phase) (Rollout, error) {
	ctx, cancel := context.WithTimeout(ctx, awaitRolloutTimeout)
	defer cancel()
	for {
		changed := s.Store.Changed()
		c, err := readCatalog(s.Store)
		if err != nil {
			return Rollout{}, err
		}
		r := c.rollout(id)
		if r == nil {
			return Rollout{}, admin.Errorf(admin.NotFound, "rollout %q not found", id)
		}
		if r.Phase.IsFinal() {
			s.localState.withLock(func() { s.localState.reportedRolloutID = r.ID })
		}
		if r.Phase != known {
			return r.Rollout, nil
		}
		if ctx.Err() != nil {
			return r.Rollout, s.checkFollowsLog()
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// checkFollowsLog returns an error if this node does not receive changes of the catalog.
func (s *Service) checkFollowsLog() error {
	for _, m := range s.Cluster.Members() {
		if m.ID == s.Cluster.SelfID() && !m.Capabilities.Has(capability.FollowsLog) {
			return admin.Errorf(admin.NoQuorum, "node %s %s", m.Name, m.Capabilities.Lacks(needsToTakePart))
		}
	}
	return nil
}

// nodeDirs returns the "read" directories of this node's shared_config block.
func (s *Service) nodeDirs() []string {
	s.localState.mu.Lock()
	defer s.localState.mu.Unlock()
	if own := s.localState.localSharedConfigBlock; own != nil {
		return own.Read
	}
	return nil
}
