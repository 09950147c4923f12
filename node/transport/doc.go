// Package transport is the TCP transport between cluster nodes: one port, mutual TLS 1.3, and five protocols selected by
// ALPN.
//
//	weir-call/1   size-limited RPC requests and responses: Call, Options.Handlers
//	weir-raft/1   Raft streams: Raft
//	weir-sync/1   gossip streams, for data too large for packets: Sync
//	weir-load/1   streams of package loadsync: LoadLayer
//	weir-join/1   one request of a machine that has a single-use join token: JoinClient, Options.JoinHandler
//
// Any holder of the cluster [Secret] can join. The CA key is derived from the secret, and each node issues its own
// certificate, which names the cluster and the node. Since every holder of the secret could impersonate another node,
// Options.AdmitNode must check that the key belongs to that node. Certificates do not expire, so connectivity never depends
// on clocks. The node table revokes a single node, and a new secret revokes every other holder of the old one.
//
// A rejected node that presented a valid certificate receives the reason. The rejection is logged once, however often
// the node retries.
package transport
