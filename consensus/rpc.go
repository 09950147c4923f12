package consensus

import (
	"encoding/json"
	"fmt"
)

// The kinds of RPC between nodes.
const (
	rpcHello    = "hello"    // exchange identity and status
	rpcPropose  = "propose"  // commit a command
	rpcRead     = "read"     // get the read index for a linearizable read
	rpcTransfer = "transfer" // transfer leadership
	rpcRetire   = "retire"   // the sender is stopping: give its vote to another node
	rpcReadmit  = "readmit"  // the sender lost its log: revoke its vote and resend the log
	rpcPromise  = "promise"  // request permission to bootstrap the cluster
)

// maxHops limits how often a request is forwarded: to a relay, and from there to the leader.
const maxHops = 2

// rpcRequest is a request from one node to another.
type rpcRequest struct {
	Kind   string           `json:"kind"`
	Hops   int              `json:"hops,omitempty"`    // how often it has been forwarded
	Entry  []byte           `json:"entry,omitempty"`   // the encoded command, for propose
	Note   []byte           `json:"note,omitempty"`    // the command's encoded Note
	If     *Revision        `json:"if,omitempty"`      // reject if the upstream has a newer revision
	IfPair *KeyvalCondition `json:"if_pair,omitempty"` // see Command
	Node   NodeID           `json:"node,omitempty"`    // the requester for retire, readmit and promise; the old leader for transfer
	Set    []NodeID         `json:"set,omitempty"`     // the initial members, for promise
	Hello  *hello           `json:"hello,omitempty"`   // the sender's hello
}

// Response codes.
const (
	codeOK             = ""
	codeNoLeader       = "no leader" // nothing was done
	codeOutcomeUnknown = "maybe"     // it may have taken effect, or still may
	codeOutdatedNodes  = "older"     // nothing was done: some nodes do not support the command
	codeRefused        = "refused"   // rejected; retrying does not help
)

// rpcResponse is the response to an rpcRequest.
type rpcResponse struct {
	Code   string  `json:"code,omitempty"`
	Text   string  `json:"text,omitempty"` // error message, if Code is set
	Result *Result `json:"result,omitempty"`
	Index  uint64  `json:"index,omitempty"`
	Hello  *hello  `json:"hello,omitempty"`
	// Older is set with codeOutdatedNodes.
	Older *LevelError `json:"older,omitempty"`
}

// hello describes a node's identity and status.
type hello struct {
	ID        NodeID `json:"id"`
	Name      string `json:"name,omitempty"`
	Addr      string `json:"addr"`
	Cluster   string `json:"cluster"` // cluster name
	ClusterID string `json:"cluster_id,omitempty"`
	Epoch     uint32 `json:"epoch,omitempty"`
	// Formed is set if the node belongs to a Raft log or is about to bootstrap one.
	Formed bool `json:"formed,omitempty"`
	// Aside is set if the node is not running Raft.
	Aside  bool     `json:"aside,omitempty"`
	Leader NodeID   `json:"leader,omitempty"`
	Room   bool     `json:"room,omitempty"`  // it has enough disk space to be the leader
	Clock  int64    `json:"clock,omitempty"` // its clock, in Unix milliseconds
	Expect int      `json:"expect,omitempty"`
	Chosen []NodeID `json:"chosen,omitempty"` // its view of the initial members
	Boot   uint64   `json:"boot,omitempty"`
	Run    uint64   `json:"run,omitempty"`
	// Join is the join that the requester intends to propose. Refusal, in the response, is why it would be rejected.
	Join    *JoinNode `json:"join,omitempty"`
	Refusal string    `json:"refusal,omitempty"`
	// KnownBoot and KnownRun identify the requester's latest start known to the responder. Removed is set if the
	// requester was removed.
	KnownBoot uint64 `json:"known_boot,omitempty"`
	KnownRun  uint64 `json:"known_run,omitempty"`
	Removed   bool   `json:"removed,omitempty"`
}

// decodeRequest parses a request from another node.
func decodeRequest(body []byte) (rpcRequest, error) {
	var m rpcRequest
	if len(body) > 2*MaxCommand {
		return m, fmt.Errorf("a message of %d bytes", len(body))
	}
	if err := json.Unmarshal(body, &m); err != nil { // fields from newer versions are ignored
		return m, fmt.Errorf("message: %w", err)
	}
	if m.Hops < 0 {
		return m, fmt.Errorf("message passed on %d times", m.Hops)
	}
	return m, nil
}
