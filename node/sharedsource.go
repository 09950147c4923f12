package node

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/bundle"
	"github.com/weir-lb/weir/node/feature/rollout"
	"github.com/weir-lb/weir/node/process/runas"
)

// sharedSource serves the http and stream blocks of the cluster's shared configuration, or those of the local file until
// the first version is applied. It implements configSource.
type sharedSource struct{ opts *Options }

const (
	msgLocalBlocksIgnored = `the http and stream blocks of %s are not used, because the cluster has a shared configuration; ` +
		`change that with "weir config apply"`
	msgSharedBlocksKept = `the http and stream blocks are still those of version %d of the shared configuration; ` +
		`change them with "weir config apply"`
)

func (sharedSource) String() string { return "the shared configuration" }

// upgradeConfigSyncTimeout bounds how long the new process of an upgrade waits to learn of a newer version of the shared
// configuration.
const upgradeConfigSyncTimeout = 3 * time.Second

// upgradeAdmissionTimeout bounds how long the new process of an upgrade waits to join a cluster.
const upgradeAdmissionTimeout = 20 * time.Second

// open starts the cluster, whose stored state holds the current version.
func (sharedSource) open(n *Node) error {
	if err := n.startCluster(); err != nil {
		return err
	}
	if n.oldProc == nil {
		return nil
	}
	// The new process of an upgrade takes over open ports, so it fails unless it becomes a member and so learns the version.
	ctx, cancel := context.WithTimeout(context.Background(), upgradeAdmissionTimeout)
	defer cancel()
	if err := n.cluster.WaitForAdmission(ctx); err != nil {
		return err
	}
	ctx, cancel = context.WithTimeout(context.Background(), upgradeConfigSyncTimeout)
	defer cancel()
	_ = n.cluster.Store().Sync(ctx) // without a quorum, serve the locally stored version
	return nil
}

// load combines local with the version that the node must run.
func (sharedSource) load(n *Node, local *config.Config) (loadedConfig, error) {
	if n.rollouts == nil {
		err := local.Shared.Pos.Errorf(`"shared_config" requires a restart, because weir was started without a "cluster" block`)
		return loadedConfig{}, err
	}
	version, err := n.rollouts.TargetVersion()
	if err != nil {
		return loadedConfig{}, err
	}
	if version.Bundle == nil {
		return loadedConfig{cfg: local}, nil
	}
	if err := n.beginActivation(local, version.Bundle); err != nil {
		return loadedConfig{}, err
	}
	cfg, err := config.LoadSharedConfig(local, version.Bundle)
	if err != nil {
		return loadedConfig{}, err
	}
	n.awaitBalancerState()
	loaded := loadedConfig{
		cfg:         cfg,
		version:     version,
		notices:     []string{fmt.Sprintf("shared configuration: loaded version %d", version.Number())},
		notReloaded: fmt.Sprintf(msgSharedBlocksKept, version.Number()),
	}
	if local.Shared.HasOwnBlocks {
		loaded.notReloaded = fmt.Sprintf(msgLocalBlocksIgnored, local.File)
		loaded.notices = append(loaded.notices, loaded.notReloaded)
	}
	return loaded, nil
}

// balancerStateTimeout bounds awaitBalancerState.
const balancerStateTimeout = 10 * time.Second

// awaitBalancerState waits until the balancer has every change that precedes a version in the log, such as the keyval entries of a
// restored backup. The store can be read before the balancer has received the same state.
func (n *Node) awaitBalancerState() {
	ctx, cancel := context.WithTimeout(context.Background(), balancerStateTimeout)
	defer cancel()
	raft := n.cluster.Raft()
	_ = raft.WaitIndex(ctx, raft.State().Index()) // a balancer that is stuck must not block a rollback
}

// sharedConfigQueryTimeout bounds how long -t waits for the running weir to send the current shared configuration.
const sharedConfigQueryTimeout = 10 * time.Second

// check fetches the current version from the running weir, which alone has it, and parses it together with local. The
// files that directives name are not available, so they are not tested.
func (s sharedSource) check(local *config.Config, logger *nodeLogger) (*config.Config, error) {
	ctx, cancel := context.WithTimeout(context.Background(), sharedConfigQueryTimeout)
	defer cancel()
	current, err := rollout.ShowEndpoint.Call(ctx, controlClient(s.opts.Host, local), admin.Params{"version": "0"})
	if err != nil {
		logger.logf(errorlog.Notice, "the shared configuration was not tested: %v", err)
		return local, nil
	}
	if local.Shared.HasOwnBlocks {
		logger.logf(errorlog.Warn, msgLocalBlocksIgnored, local.File)
	}
	b := &bundle.Bundle{Dir: current.Dir, Main: current.Main}
	for _, f := range current.Files {
		b.Files = append(b.Files, bundle.File{Name: f.Name, Data: []byte(f.Text)})
	}
	var cfg *config.Config
	load := func() (err error) {
		if err := b.Validate(); err != nil {
			return err
		}
		cfg, err = config.LoadSharedConfig(local, config.RedactedFiles{SharedConfigFiles: b})
		return err
	}
	account, err := s.opts.findWorkerUser(local, errorlog.NewFuncLogger(errorlog.Emerg, logger.write))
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
		logger.warnOfAccessProblems(account, cfg)
		logger.logf(errorlog.Notice, "version %d of the shared configuration is valid together with this node's local configuration file",
			current.Version)
	}
	return cfg, err
}
