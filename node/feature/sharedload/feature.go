// Package sharedload runs package loadsync on the cluster's transport, for the sync parameter of zone and limit_conn_zone.
package sharedload

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/sustained"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/loadsync"
	"github.com/weir-lb/weir/node/admin"
)

const (
	coordinatorTask = "load coordinator"
	// problemDelay is longer than gossip needs to notice that the coordinator has failed.
	problemDelay = 10 * time.Second
)

var problemKinds = admin.ProblemKinds{
	"load_not_shared": {
		Severity:  admin.Warning,
		Component: "cluster",
		Action:    "check that the nodes can reach each other's cluster ports over TCP",
	},
}

type feature struct {
	admin.BaseFeature
	cluster  clusterNode
	balancer balancer
	tasks    *task.Supervisor
	service  *loadsync.Service

	mu             sync.Mutex
	usesSubstitute sustained.Condition
}

// New returns the feature.
func New(env *admin.Env, cluster clusterNode, balancer balancer) admin.Feature {
	f := &feature{cluster: cluster, balancer: balancer, tasks: env.Tasks}
	nodes := &network{cluster: f.cluster, balancer: f.balancer, primary: env.Primary}
	f.service = loadsync.NewService(string(f.cluster.SelfID()), nodes, env.Tasks)
	return f
}

// ConfigChanged implements admin.ConfigListener.
func (f *feature) ConfigChanged(*config.Config) {
	f.cluster.SetSharesLoad(len(f.balancer.SharedLoadZones()) > 0)
	f.service.Refresh()
}

// Controllers implements admin.Feature.
func (f *feature) Controllers() []admin.Controller {
	if f.cluster.Config() == nil {
		return nil
	}
	return []admin.Controller{
		{Name: "load sharing", Run: f.service.Run},
		{Name: coordinatorTask, Run: f.acceptMembers, PrimaryOnly: true},
	}
}

func (f *feature) acceptMembers(ctx context.Context) {
	listener := f.cluster.Link().LoadLayer()
	defer context.AfterFunc(ctx, func() { _ = listener.Close() })() // it cannot fail
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		go f.tasks.Do(coordinatorTask, func() { f.service.Serve(ctx, conn) })
	}
}

// ReplicaCalls implements admin.ReplicaServer.
func (f *feature) ReplicaCalls() []admin.ReplicaCall {
	return []admin.ReplicaCall{admin.NewReplicaCall(candidatesPath, func(context.Context, struct{}) ([]loadsync.Candidate, error) {
		return candidatesAmong(f.cluster.Members()), nil
	})}
}

// Problems implements admin.Feature.
func (f *feature) Problems() []admin.Problem {
	f.mu.Lock()
	defer f.mu.Unlock()
	current, preferred := f.service.Coordinator()
	if f.usesSubstitute.Update(preferred != "" && current != preferred) < problemDelay {
		return nil
	}
	self := f.cluster.Config().Node
	text := fmt.Sprintf("node %q does not share its load with all nodes, so max_conns and limit_conn can be exceeded", self)
	cause := fmt.Sprintf("it cannot connect to the load coordinator %q", f.cluster.NodeName(preferred))
	return []admin.Problem{problemKinds.New("load_not_shared", self, text, cause)}
}

// Metrics implements admin.MetricSource.
func (f *feature) Metrics() []admin.Metric {
	return []admin.Metric{{
		Name:   "weir_shared_load_coordinator_info",
		Help:   "The node through which this node shares its load.",
		Type:   admin.Gauge,
		Labels: []string{"coordinator"},
		Collect: func(out admin.Samples) {
			if current, _ := f.service.Coordinator(); current != "" {
				out.Add(1, f.cluster.NodeName(current))
			}
		},
	}, {
		Name: "weir_shared_load_messages_total",
		Help: "Total messages that this node has sent to share its load.",
		Type: admin.Counter,
		Collect: func(out admin.Samples) {
			if n := f.service.MessagesSent(); n > 0 {
				out.Add(n)
			}
		},
	}}
}
