// Package cluster makes a node a member of a weir cluster. It starts and stops the node-to-node link, Raft and gossip,
// finds and admits other nodes, and rotates the cluster secret. A standalone node uses it too, with single-node Raft and nothing else.
//
// The order of calls is OpenStartupResources (before privileges are dropped), New, SetFailover, Handle for each RPC method, Open and
// Close. A process that hands over to a new binary calls Close and ReportEmptyMemberList, and Reopen if the upgrade fails.
//
// The package does not know the balancer. It passes committed states and membership changes to an Observer, which
// package statesync implements. Nor does it decide whether the node takes traffic: a Failover does, and gives it that part of the gossip
// metadata.
//
// There are two views of membership. The node table in the Raft state says which nodes belong to the cluster, with
// their keys. Gossip says which of them are alive now.
package cluster
