package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/transport"
)

// The RPCs that "weir cluster join" calls before the joining node exists.
const (
	// RPCNodeNames returns the names of the members as a JSON array.
	RPCNodeNames = "node-names"
	// RPCSharedConfigBlock returns the directives of the node's shared_config block as a JSON array of arrays of words, or
	// null if it has no such block.
	RPCSharedConfigBlock = "shared-config-block"
)

// HandleJoin registers the handler for machines that have a single-use join token. It must be called before Open.
func (c *Cluster) HandleJoin(h transport.JoinHandler) { c.joinHandler = h }

func (c *Cluster) handleNodeNames(context.Context, transport.RemoteNode, []byte) ([]byte, error) {
	return json.Marshal(c.MemberNames())
}

// MemberNames returns the names that a joining node cannot take.
func (c *Cluster) MemberNames() []string {
	names := []string{c.Config().Node}
	c.State().EachNode(func(id state.NodeID, n state.Node) {
		if !n.Removed && id != c.SelfID() && !c.Departure(id).Replaced {
			names = append(names, n.Name)
		}
	})
	return names
}

// SetSharedConfigBlock records the node's shared_config block, which may be nil, for nodes that join.
func (c *Cluster) SetSharedConfigBlock(block *config.SharedConfig) { c.sharedConfigBlock.Store(block) }

func (c *Cluster) handleSharedConfigBlock(context.Context, transport.RemoteNode, []byte) ([]byte, error) {
	if c.IsWitness() {
		return nil, errors.New("a witness does not know the shared_config block of the other nodes")
	}
	return json.Marshal(c.SharedConfigBlock())
}

// SharedConfigBlock returns the SharedConfigDirectives of this node.
func (c *Cluster) SharedConfigBlock() [][]string {
	return SharedConfigDirectives(c.sharedConfigBlock.Load())
}

// SharedConfigDirectives returns the directives of a shared_config block, each split into words. It includes the defaults, and
// returns nil for a nil block.
func SharedConfigDirectives(block *config.SharedConfig) (list [][]string) {
	if block == nil {
		return nil
	}
	add := func(name string, args ...string) {
		if len(args) > 0 && args[0] != "" {
			list = append(list, append([]string{name}, args...))
		}
	}
	var ports []string
	for _, r := range block.Ports {
		text := strconv.Itoa(int(r.First))
		if r.Last != r.First {
			text += "-" + strconv.Itoa(int(r.Last))
		}
		ports = append(ports, text)
	}
	add("ports", ports...)
	add("read", block.Read...)
	add("write", block.Write...)
	add("sockets", block.Sockets...)
	add("local", block.LocalDir)
	return list
}

// AwaitsAdmission reports whether this node has nothing to serve yet: it takes its configuration from the cluster, and has never
// been a member. The http and stream blocks of its own file are not the cluster's. The exception is a node that may bootstrap
// a cluster together with others and has found none, since those may never arrive.
func (c *Cluster) AwaitsAdmission() bool {
	_, admitted := c.State().Node(c.SelfID())
	if admitted || !c.startupResources.hasSharedConfig {
		return false
	}
	return c.Config().Expect <= 1 || c.Raft().FoundClusterAddr() != ""
}

// IsJoiningExistingCluster reports whether this node is not a member yet, and a cluster may exist without it. Such a node
// must not take a virtual IP: it knows no other members, so it would outrank one that has lost its quorum. An initial voter does
// know the size of its cluster, and may never be admitted if the quorum is lost right after the bootstrap.
func (c *Cluster) IsJoiningExistingCluster() bool {
	if _, admitted := c.State().Node(c.SelfID()); admitted {
		return false
	}
	if slices.Contains(c.Raft().Status().Voters, c.SelfID()) {
		return false
	}
	return c.Config().Expect == 0 || c.startupResources.bootstrap.wasMember || c.Raft().FoundClusterAddr() != ""
}

// admissionPollInterval is how often WaitForAdmission checks the node table.
const admissionPollInterval = 20 * time.Millisecond

// WaitForAdmission waits until AwaitsAdmission is false and the state that admitted this node is applied. It fails if the
// cluster rejects this node or ctx is done.
func (c *Cluster) WaitForAdmission(ctx context.Context) error {
	if !c.AwaitsAdmission() {
		return nil
	}
	for c.AwaitsAdmission() {
		if err := c.Raft().RejectionError(); err != nil {
			return err
		}
		select {
		case <-time.After(admissionPollInterval):
		case <-ctx.Done():
			return errors.New(c.AdmissionWaitReason())
		}
	}
	return c.Raft().WaitIndex(c.Context(), c.State().Index())
}

// AdmissionWaitReason describes what a node that AwaitsAdmission is waiting for.
func (c *Cluster) AdmissionWaitReason() string {
	const text = "the node is not a member of the cluster yet"
	if reason := c.Raft().Status().WaitingFor; reason != "" {
		return text + ": " + reason
	}
	return text + "; it can join only while the cluster has a quorum"
}
