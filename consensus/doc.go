// Package consensus replicates, with Raft, the state that all nodes of a cluster must share: runtime changes to
// upstreams, admin states of servers, DNS answers, keyval entries, key rings and the node table.
//
// A [State] is immutable. [State.Apply] derives the next state from a [Command], its log index and the leader's
// timestamp, and from nothing else: it uses no clock, randomness or lock. Nodes that apply the same log therefore
// produce byte-identical snapshots, and readers hold a pointer and never block.
//
// The configuration file is not replicated. Upstream changes form an overlay on it: added servers, plus edits, removals
// and admin states keyed by server ID. These have no effect while the configuration has no matching server line.
//
// [Open] starts Raft on this node. [Consensus.State] returns the latest state, and [Consensus.Propose] commits a
// command from any node. The log is replicated by hashicorp/raft. The FSM stops rather than skip an entry that it
// cannot decode. A fail-stop wrapper around the store ensures that a failing or hanging disk ends only the Raft
// instance, never the process. The instance is then restarted. In the meantime, and while there is no leader, the last
// committed state stays in use.
//
// Every node replicates the log; at most five are voters. Nodes without a log look for a cluster to join, and bootstrap
// one if none exists. The leader keeps the Raft configuration in sync with the node table, promotes and demotes voters,
// and rotates keys.
//
// A standalone node runs the same state machine and opens no port. It has its own Raft log if it has a data directory,
// and otherwise runs in memory.
package consensus
