package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/runas"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/bundle"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/feature/rollout"
	"github.com/weir-lb/weir/node/history"
	"github.com/weir-lb/weir/node/privsep"
	"github.com/weir-lb/weir/node/transport"
)

// This file connects package rollout, which distributes the shared configuration, to the node. Activating a version is
// a reload that does not reread the local configuration file, so an unfinished edit of that file cannot break a
// rollout. Validating a version is the same reload, discarded at the end.

// newRolloutService creates the service of the shared configuration on a clustered node. The cluster must not be open yet.
func (n *Node) newRolloutService() {
	if n.cluster.Config() == nil {
		return
	}
	n.rollouts = rollout.New(rollout.Options{
		Store: n.cluster.Store(), Host: rolloutHost{n}, Cluster: rolloutCluster{n.admin, n.cluster}, Log: n.logger.errorLogger(), Tasks: n.tasks,
	})
	n.cluster.HandleJSON(rollout.ReportRPC, n.rollouts.HandleReportRPC)
	n.syncer.SharedConfigWaiter = n.rollouts
	n.admin.AddProblemSource(n.rollouts.Problems)
	n.dataPlane().api.SetRolloutService(n.rollouts)
}

// runRollouts runs the rollout service for the shared configuration until the cluster is closed.
func (n *Node) runRollouts() {
	if n.rollouts != nil {
		ctx := n.cluster.Context()
		n.cluster.Go("configuration rollout", func() { n.rollouts.Run(ctx) })
	}
}

// upgradeConfigSyncTimeout bounds how long the new process of an upgrade waits to learn of a newer version of the shared
// configuration.
const upgradeConfigSyncTimeout = 3 * time.Second

// prepareInitialSharedConfig prepares the startup configuration of a node that uses a shared configuration. It first opens the
// cluster, whose stored state holds the current version. If that version cannot be loaded, the node starts with its
// client ports closed, because only a running node can receive a corrected one. During a binary upgrade it fails
// instead, so that the old process keeps serving.
func (n *Node) prepareInitialSharedConfig() (Generation, error) {
	if err := n.startCluster(); err != nil {
		return nil, err
	}
	if n.oldProc != nil {
		ctx, cancel := context.WithTimeout(context.Background(), upgradeConfigSyncTimeout)
		_ = n.cluster.Store().Sync(ctx) // on error (no quorum), serve the locally stored version of the shared configuration
		cancel()
	}
	pending := &pendingConfig{localConfig: n.cfg}
	err := pending.mergeSharedConfig(n)
	if err == nil {
		n.checkTempDirs(pending.cfg)
		pending.generation, err = n.balancer.Prepare(pending.cfg)
	}
	switch {
	case err == nil:
		n.cfg, n.sharedConfigVersion = pending.cfg, pending.sharedConfigVersion
		if n.cfg.Own != nil {
			n.logger.logDiagnostics(n.cfg)
		}
		n.logSharedConfigVersion()
	case n.oldProc == nil && (pending.sharedConfigVersion.Bundle != nil || pending.cfg == nil):
		n.logger.logError(errorlog.Error, fmt.Errorf("cannot load the shared configuration: %w", err))
		return n.balancer.Prepare(n.cfg)
	}
	return pending.generation, err
}

// mergeSharedConfig sets pending.cfg to the local configuration combined with a shared configuration version, if there
// is one: pending.bundleToValidate, or else the version that the node must run.
func (pending *pendingConfig) mergeSharedConfig(n *Node) (err error) {
	own := pending.localConfig
	switch {
	case own.Shared == nil:
	case n.rollouts == nil:
		return own.Shared.Pos.Errorf(`"shared_config" requires a restart, because weir was started without a "cluster" block`)
	case pending.bundleToValidate != nil:
		pending.sharedConfigVersion.Bundle = pending.bundleToValidate
	default:
		if pending.sharedConfigVersion, err = n.rollouts.TargetVersion(); err != nil {
			return err
		}
	}
	if pending.cfg = own; pending.sharedConfigVersion.Bundle != nil {
		pending.cfg, err = config.LoadSharedConfig(own, pending.sharedConfigVersion.Bundle)
	}
	return err
}

// logSharedConfigVersion logs which version of the shared configuration the node has loaded.
func (n *Node) logSharedConfigVersion() {
	if n.cfg.Own == nil {
		return
	}
	n.logger.logf(errorlog.Notice, "shared configuration: loaded version %d", n.sharedConfigVersion.Number())
	if n.cfg.Shared.HasOwnBlocks {
		n.logger.logf(errorlog.Notice, msgLocalBlocksIgnored, n.cfg.File)
	}
}

const msgLocalBlocksIgnored = `the http and stream blocks of %s are not used, because the cluster has a shared configuration; change that with "weir config apply"`

// rolloutJob asks the main loop to validate or activate a version of the shared configuration.
type rolloutJob struct {
	pending *pendingConfig
	result  chan<- error
}

// rolloutJobsIfIdle returns the channel of requests to validate or activate a shared configuration, or nil while the main
// loop cannot start one.
func (l *mainLoop) rolloutJobsIfIdle() <-chan rolloutJob {
	if l.reloadDone != nil || l.newProc != nil || l.drainDone != nil {
		return nil
	}
	return l.rolloutJobs
}

func (l *mainLoop) startRolloutJob(job rolloutJob) {
	job.pending.localConfig, job.pending.reuseLocalConfig = l.cfg.LocalConfig(), true
	l.reloadDone, l.reloadWaiters = l.prepareConfigInBackground(job.pending), []chan<- error{job.result}
}

// rolloutHost lets the rollout service validate and activate shared configuration versions on this node. It implements
// rollout.Host.
type rolloutHost struct{ *Node }

func (h rolloutHost) submitToMainLoop(ctx context.Context, pending *pendingConfig) error {
	result := make(chan error, 1)
	select {
	case h.rolloutJobs <- rolloutJob{pending, result}:
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case err := <-result:
		if errors.Is(err, errShuttingDown) { // do not report this node's shutdown as a failure of the configuration version
			<-ctx.Done()
		}
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (h rolloutHost) Activate(ctx context.Context) error {
	return h.submitToMainLoop(ctx, &pendingConfig{})
}

func (h rolloutHost) Validate(ctx context.Context, b *bundle.Bundle) (warnings []string, err error) {
	pending := &pendingConfig{bundleToValidate: b}
	if err := h.submitToMainLoop(ctx, pending); err != nil {
		return nil, err
	}
	for _, d := range pending.cfg.Diagnostics() {
		if note, ok := d.(config.Note); !ok || note.State != config.Ignored {
			warnings = append(warnings, fmt.Sprint(d))
		}
	}
	return warnings, nil
}

func (h rolloutHost) Traffic() (t rollout.RequestCounts) {
	for key, counts := range h.dataPlane().Stats() {
		if key.Kind != stats.Total { // Stats yields the Total series first, so stop at the first series of another kind
			break
		}
		t.Requests, t.Errors = t.Requests+counts.Requests(), t.Errors+counts.Errors()
	}
	return t
}

func (h rolloutHost) IsReady() bool { return h.dataPlane().Readiness() == lb.Ready }

func (h rolloutHost) RecordEvent(rolloutID string, phase rollout.Phase, text string, isWarning bool) {
	e := history.Event{Kind: history.ReloadEvent, Object: fmt.Sprintf("rollout %.8s", rolloutID), State: string(phase), Text: text}
	if isWarning {
		e.Severity = string(admin.Warning)
	}
	h.admin.RecordEvent(e)
}

// rolloutCluster implements rollout.Cluster.
type rolloutCluster struct {
	*admin.Service
	cluster *cluster.Cluster
}

func (c rolloutCluster) SelfID() string   { return string(c.cluster.SelfID()) }
func (c rolloutCluster) SelfName() string { return c.cluster.Config().Node }

// unreachableNodeGracePeriod is how long a rollout waits for a node that gossip has declared unreachable. A node that is merely
// slow, perhaps from loading the version, must neither be left out of the validation nor cause a rollback.
const unreachableNodeGracePeriod = 3 * time.Second

func (c rolloutCluster) Members() (list []rollout.Member) {
	for _, m := range c.KnownNodes() {
		list = append(list, rollout.Member{ID: m.ID, Name: m.DisplayName(), Alive: m.Alive || !m.Stopped && time.Since(m.Since) < unreachableNodeGracePeriod})
	}
	return list
}

func (c rolloutCluster) Call(ctx context.Context, nodeID, request string, response any) error {
	text, err := c.cluster.Call(ctx, nodeID, rollout.ReportRPC, []byte(request))
	if err == nil {
		return cluster.DecodeResponse(text, response)
	}
	if failed, ok := errors.AsType[*transport.CallError](err); ok && failed.HandlerNotRun && errors.As(err, new(*transport.HandlerError)) {
		return rollout.ErrUnsupported
	}
	return err
}

// sharedConfigQueryTimeout bounds how long -t waits for the running weir to send the current shared configuration.
const sharedConfigQueryTimeout = 10 * time.Second

// checkCurrentSharedConfig implements -t for a node with a shared configuration. It fetches the current version from the
// running weir, the only source, and parses it together with own, the local configuration. It returns own if there is
// nothing to test. The files that directives name are not available, so they are not tested.
func checkCurrentSharedConfig(own *config.Config, logger *nodeLogger) (*config.Config, error) {
	ctx, cancel := context.WithTimeout(context.Background(), sharedConfigQueryTimeout)
	defer cancel()
	current, err := (&control.Client{SocketPath: controlSocketPath(own)}).ShowConfig(ctx, 0)
	if err != nil {
		logger.logf(errorlog.Notice, "the shared configuration was not tested: %v", err)
		return own, nil
	}
	if own.Shared.HasOwnBlocks {
		logger.logf(errorlog.Warn, msgLocalBlocksIgnored, own.File)
	}
	b := &bundle.Bundle{Dir: current.Dir, Main: current.Main}
	for _, f := range current.Files {
		b.Files = append(b.Files, bundle.File{Name: f.Name, Data: []byte(f.Text)})
	}
	var cfg *config.Config
	load := func() (err error) {
		if err = b.Validate(); err == nil {
			cfg, err = config.LoadSharedConfig(own, config.RedactedFiles{SharedConfigFiles: b})
		}
		return err
	}
	account, err := privsep.CheckWorkerUser(own, os.Geteuid(), errorlog.NewFuncLogger(errorlog.Emerg, logger.write))
	if err != nil {
		return nil, err
	}
	if account == nil {
		err = load()
	} else { // load as the worker user: a shared configuration must not read local files as root
		owner := account.FileOwner()
		err = runas.User(owner.UID, owner.GID, load)
	}
	if err == nil {
		logger.logf(errorlog.Notice, "version %d of the shared configuration is valid together with this node's local configuration file", current.Version)
	}
	return cfg, err
}

// dumpConfig writes the files of a configuration for -T: the local ones, then those of the shared configuration.
func dumpConfig(cfg *config.Config, w io.Writer) error {
	if cfg.Own != nil {
		if err := cfg.Own.DumpFiles(w); err != nil {
			return err
		}
	}
	return cfg.DumpFiles(w)
}
