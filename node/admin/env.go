package admin

import (
	"cmp"
	"context"
	"net/url"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/hook"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/history"
	"github.com/weir-lb/weir/node/statesync"
)

// Env is the node as its features see it. Its methods are safe for concurrent use, once the cluster is open.
type Env struct {
	// Only the constructor of a feature uses these three. It keeps them as interfaces with the methods that the feature needs.
	Cluster  *cluster.Cluster
	Syncer   *statesync.Syncer
	Balancer *lb.Balancer

	Primary Primary
	Log     *errorlog.Logger
	Tasks   *task.Supervisor
	Host    host.Host
	Version string
	Started time.Time

	// RunProgram runs a program of local_check or notify, and returns the end of its output. With "user", the privileged process does.
	RunProgram func(ctx context.Context, p *config.Program, in hook.Input) (output string, err error)

	// Files is the data directory, for durable.NewFile. The node flushes its files when it stops, and reports those that it cannot save.
	Files *durable.Dir
	// History holds this node's statistics and events of the last 24 hours.
	History history.History
	// Features lists all features. It is set once they are constructed.
	Features []Feature

	apiGet      func(ctx context.Context, target string) (status int, body any)
	pathQueries map[string]func(url.Values) any
}

// Raft returns the Raft runtime, or nil if it is not open yet.
func (env *Env) Raft() *consensus.Consensus { return env.Cluster.Raft() }

// DataDir returns the node's data directory, or "" if it has none. Its files are reached through Host, and only by the primary process.
func (env *Env) DataDir() string { return env.Cluster.DataDir() }

// SelfName returns the display name of this node.
func (env *Env) SelfName() string {
	if conf := env.Cluster.Config(); conf != nil {
		return conf.Node
	}
	return StandaloneNodeName
}

// RequireCluster returns an error on a standalone node.
func (env *Env) RequireCluster() error {
	if env.Cluster.Config() == nil {
		return Errorf(NoCluster, `this node is not part of a cluster: the configuration has no "cluster" block`)
	}
	return nil
}

// RecordEvent adds an event that happens now on this node to the history. Its severity is "info" by default.
func (env *Env) RecordEvent(e history.Event) {
	e.Time = time.Now()
	e.Severity = cmp.Or(e.Severity, "info")
	e.Nodes = []string{env.SelfName()}
	env.History.AddEvent(e)
}
