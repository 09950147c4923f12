package node

import (
	"slices"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover"
	"github.com/weir-lb/weir/node/feature/servers"
)

const kindAcceptFailing = "accept_failing"

var readinessProblemKinds = admin.ProblemKinds{
	kindAcceptFailing: {
		Severity:  admin.Critical,
		Component: "node",
		Action:    `raise "worker_rlimit_nofile" or add nodes, and check the node's error log`,
	},
	servers.KindUpstreamUnreachable: {
		Severity:  admin.Notice,
		Component: "upstream",
		Action:    `check the routes and firewalls between the node and the servers, or set "failover" in the upstream`,
	},
	servers.KindUpstreamDown: {
		Severity:  admin.Critical,
		Component: "upstream",
		Action:    "check the servers, and the routes and firewalls between the node and them",
	},
}

// readinessFeature reports the faults that keep this node from serving clients.
type readinessFeature struct {
	admin.BaseFeature
	failover   *failover.Service
	nodeName   func() string
	gossipMeta func() gossip.NodeMeta
	servers    *servers.Service
}

// Problems implements admin.Feature.
func (f *readinessFeature) Problems() (list []admin.Problem) {
	for key, cause := range f.failover.UnreachableUpstreams() {
		list = append(list, readinessProblemKinds.New(servers.KindUpstreamDown, string(key), string(key)+": no server is reachable", cause))
	}
	if len(list) > 0 {
		for _, known := range f.servers.Problems() { // max_fails or health checks may have found the same
			list = slices.DeleteFunc(list, func(p admin.Problem) bool { return p.ID == known.ID })
		}
	}
	for key, cause := range f.failover.DisregardedUpstreams() {
		name := f.nodeName()
		text := string(key) + ": node " + name + " reaches no server, which moves no traffic because the upstream is hardly used"
		list = append(list, readinessProblemKinds.New(servers.KindUpstreamUnreachable, string(key), text, cause, name))
	}
	f.servers.ExplainOutdatedAddresses(list)
	if cause := f.failover.AcceptProblem(); cause != "" {
		name := f.nodeName()
		list = append(list, readinessProblemKinds.New(kindAcceptFailing, name, "node "+name+" cannot accept connections", cause))
	}
	return list
}

// GossipMeta returns what this node tells the others, so that a simulation can compare it with the status.
func (f *readinessFeature) GossipMeta() gossip.NodeMeta { return f.gossipMeta() }
