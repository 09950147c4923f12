package admin

import (
	"context"
	"net/url"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/hook"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
)

// Cluster is the part of cluster.Cluster that every feature may use: this node's place in it, and RPC.
type Cluster interface {
	Config() *config.Cluster // nil on a standalone node
	DataDir() string
	IsWitness() bool
	LacksCurrentVersion() bool
	Neighbors() []string

	Call(ctx context.Context, id, method string, body []byte) ([]byte, error)
	HandleJSON(method string, h func(ctx context.Context, body string) (any, error))
}

// Env is what all features need of the node. Its methods are safe for concurrent use, once the cluster is open. For anything else, the
// constructor of a feature takes an interface with the methods that it uses.
type Env struct {
	Cluster Cluster
	// AllNodes returns the nodes of the cluster, sorted by name. It contacts none of them. A standalone node returns only itself.
	AllNodes func() []Node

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
	// Features lists all features. It is set once they are constructed.
	Features []Feature

	apiGet      func(ctx context.Context, target string) (status int, body any)
	pathQueries map[string]func(url.Values) any
}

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
