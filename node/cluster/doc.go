// Package cluster makes a node a member of a weir cluster. It starts and stops the node-to-node link, Raft and gossip,
// finds and admits other nodes, rotates the cluster secret, and runs the virtual IP agent and the DNS server that
// direct clients to live nodes. A standalone node uses it too, with single-node Raft and nothing else.
//
// The order of calls is OpenStartupResources (before privileges are dropped), New, Handle for each RPC method, Open and
// Close. A process that hands over to a new binary calls Close and ReportEmptyMemberList, and Reopen if the upgrade fails.
//
// The package does not know the balancer. It passes committed states and membership changes to an Observer, which
// package statesync implements.
//
// There are two views of membership. The node table in the Raft state says which nodes belong to the cluster, with
// their keys. Gossip says which of them are alive now.
package cluster
