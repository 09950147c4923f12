package admin

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/cluster"
)

// Progress is how far a node has followed the cluster. Its JSON form is a node-to-node format.
type Progress struct {
	Index               uint64 `json:"applied_index"`
	RunsCommittedConfig bool   `json:"runs_committed_config"`
}

const progressPollInterval = 20 * time.Millisecond

// ServeProgress makes this node answer the queries of AwaitNodes. The cluster must not be open yet.
func (env *Env) ServeProgress() {
	env.progressQuery = NewQuery(env, "progress", func(None) Progress {
		if env.Raft() == nil {
			return Progress{}
		}
		return Progress{Index: env.AppliedIndex(), RunsCommittedConfig: env.Cluster.RunsCommittedConfig()}
	})
}

// AwaitNodes waits up to timeout for all nodes to reach want, but not for those that do not follow the Raft log. It returns a
// phrase, such as "node lb2 does not respond", for each node that has not.
func (env *Env) AwaitNodes(ctx context.Context, want Progress, timeout time.Duration) (problems []string) {
	if env.Cluster.Config() == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	nodes := env.Nodes()
	responses := cluster.QueryAll(nodes, func(n Node) (string, error) { return env.awaitNode(ctx, n, want), nil })
	for i, response := range responses {
		if response.Value != "" {
			problems = append(problems, fmt.Sprintf("node %s %s", nodes[i].DisplayName(), response.Value))
		}
	}
	return problems
}

func (env *Env) awaitNode(ctx context.Context, n Node, want Progress) (problem string) {
	problem = "does not respond"
	for {
		if reason := env.Cluster.Capabilities(n.ID).Lacks(capability.Member | capability.FollowsLog); reason != "" {
			return reason
		}
		callCtx, cancel := context.WithTimeout(ctx, time.Second)
		got, err := env.progressQuery.Node(callCtx, n, None{})
		cancel()
		switch {
		case CodeOf(err) == NodeVersionsTooOld: // its capabilities are all that is known
			return ""
		case err != nil:
		case got.Index < want.Index:
			problem = "has not applied the change"
		case want.RunsCommittedConfig && !got.RunsCommittedConfig:
			problem = "does not run the current version of the shared configuration"
		default:
			return ""
		}
		select {
		case <-ctx.Done():
			return problem
		case <-time.After(progressPollInterval):
		}
	}
}
