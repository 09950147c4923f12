package consensus

import (
	"encoding/json"
	"fmt"

	"github.com/weir-lb/weir/consensus/state"
)

// The kinds of RPC between nodes.
const (
	rpcHello              = "hello"    // exchange identity and status
	rpcPropose            = "propose"  // commit a command
	rpcReadIndex          = "read"     // get the read index for a linearizable read
	rpcAppliedIndex       = "applied"  // get the index of the leader's state, without confirming its leadership
	rpcTransferLeadership = "transfer" // transfer leadership
	rpcReplaceVoter       = "retire"   // the sender is stopping: promote another node to voter in its place
	rpcReadmit            = "readmit"  // the sender lost its Raft log: make it a non-voter and replicate the log to it again
	rpcBootstrapPromise   = "promise"  // request permission to bootstrap the cluster
)

// maxForwardHops limits how often a request is forwarded: to a relay, and from there to the leader.
const maxForwardHops = 2

// rpcRequest is a request from one node to another.
type rpcRequest struct {
	Kind       string                  `json:"kind"`
	Hops       int                     `json:"hops,omitempty"`    // how many times the request has been forwarded
	Entry      []byte                  `json:"entry,omitempty"`   // the encoded command; set for rpcPropose
	Note       []byte                  `json:"note,omitempty"`    // the command's history annotation (state.Note), encoded
	IfRevision *state.UpstreamRevision `json:"if,omitempty"`      // if set, reject the command if the upstream has changed since this revision
	IfKeyval   *state.KeyvalCondition  `json:"if_pair,omitempty"` // reject if the keyval entry has changed
	// The requester for rpcReplaceVoter, rpcReadmit and rpcBootstrapPromise; the old leader for rpcTransferLeadership.
	Node           state.NodeID   `json:"node,omitempty"`
	InitialMembers []state.NodeID `json:"set,omitempty"`   // set for rpcBootstrapPromise
	Hello          *helloMessage  `json:"hello,omitempty"` // the sender's identity and status
}

// Response codes.
const (
	codeOK             = ""
	codeNoLeader       = "no leader" // no leader handled the request, so it had no effect
	codeOutcomeUnknown = "maybe"     // the request may have taken effect, or still may
	codeOutdatedNodes  = "older"     // nothing was done: some nodes do not support the command
	codeRefused        = "refused"   // rejected; retrying does not help
)

// rpcResponse is the response to an rpcRequest.
type rpcResponse struct {
	Code    string        `json:"code,omitempty"`
	Message string        `json:"text,omitempty"` // error message, if Code is set
	Result  *state.Result `json:"result,omitempty"`
	Index   uint64        `json:"index,omitempty"`
	Hello   *helloMessage `json:"hello,omitempty"`
	Size    int           `json:"size,omitempty"` // the responding node's observedSize
	// LevelError is set with codeOutdatedNodes.
	LevelError *FeatureLevelError `json:"older,omitempty"`
}

// helloMessage describes a node's identity and status.
type helloMessage struct {
	ID        state.NodeID `json:"id"`
	Name      string       `json:"name,omitempty"`
	Addr      string       `json:"addr"`
	Cluster   string       `json:"cluster"` // cluster name
	ClusterID string       `json:"cluster_id,omitempty"`
	Epoch     uint32       `json:"epoch,omitempty"`
	// Formed is set if the node is a member of a Raft cluster or is about to bootstrap one.
	Formed bool `json:"formed,omitempty"`
	// RaftStopped is set if the node is not running Raft.
	RaftStopped    bool           `json:"aside,omitempty"`
	Leader         state.NodeID   `json:"leader,omitempty"`
	HasSpace       bool           `json:"room,omitempty"`  // the node has enough disk space to be the leader
	Clock          int64          `json:"clock,omitempty"` // the node's clock, in Unix milliseconds
	Expect         int            `json:"expect,omitempty"`
	InitialMembers []state.NodeID `json:"chosen,omitempty"` // the nodes that should form the new cluster, according to the sender
	Boot           uint64         `json:"boot,omitempty"`
	Run            uint64         `json:"run,omitempty"`
	// Join is the join request that the sender intends to make. Refusal, set in the response, is why the cluster would
	// reject it.
	Join    *state.JoinNode `json:"join,omitempty"`
	Refusal string          `json:"refusal,omitempty"`
	// KnownBoot and KnownRun are the boot count and run ID that the responder's node table has for the requester.
	// Removed is set if the requester was removed from the cluster.
	KnownBoot uint64 `json:"known_boot,omitempty"`
	KnownRun  uint64 `json:"known_run,omitempty"`
	Removed   bool   `json:"removed,omitempty"`
	// RecoveredBy is the node whose recovery began Epoch. Superseded is set while the sender serves the state of an earlier epoch.
	RecoveredBy state.NodeID `json:"recovered_by,omitempty"`
	Superseded  bool         `json:"superseded,omitempty"`

	Version string `json:"version,omitempty"` // of weir
}

// decodeRequest parses a request from another node.
func decodeRequest(body []byte) (rpcRequest, error) {
	var m rpcRequest
	if len(body) > 2*state.MaxCommandSize {
		return m, fmt.Errorf("consensus RPC too large: %d bytes", len(body))
	}
	if err := json.Unmarshal(body, &m); err != nil { // not strict: unknown fields from newer weir versions are ignored
		return m, fmt.Errorf("decode consensus RPC: %w", err)
	}
	if m.Hops < 0 {
		return m, fmt.Errorf("invalid hop count %d in consensus RPC", m.Hops)
	}
	return m, nil
}
