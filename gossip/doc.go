// Package gossip provides cluster membership and eventually consistent data: which nodes are alive, each node's health
// reports on upstream servers, and learned sticky sessions. It uses no consensus. Each node publishes only its own
// records, and the newest record wins. State that must not diverge belongs in package consensus.
//
// Membership and failure detection use SWIM (github.com/hashicorp/memberlist) on one UDP and TCP port, encrypted with a
// keyring. Records are stored per node (table.go), and a record replaces an older one with the same key. A node numbers
// its records without gaps, so "node A, run 3, up to 812" identifies everything that A has published, and a version
// vector summarizes a whole table. Two mechanisms make the tables converge:
//
//   - Broadcast: a new record is sent immediately by UDP to some members, and then piggybacked a few times on the
//     failure detector's packets (broadcast.go, broadcastqueue.go). This is fast, but unreliable and costly in bulk.
//   - Anti-entropy: two members compare version vectors over a stream, and each sends what the other lacks
//     (antientropy.go). Neighbors (neighbors.go) do so when there are too many records for packets, and any two members
//     when the vector hash in a ping ack differs (ack.go). This ensures that every record reaches every node.
//
// They replace memberlist's own broadcasts and push/pull. With those, among 50 nodes, one record took up to 24.6 s to
// reach the last node and a burst of 1,000 took 6 to 46 s. Now they take 0.2 s and 1 s.
//
// A member's metadata, such as its readiness, travels with the membership. Ping acks reveal a lost update (metarepair.go).
//
// Learned sessions are stored by package lb, not here. They are sent to selected members, acknowledged, and resent
// after a connection breaks (sender.go, queue.go).
//
// Dead members are pinged until they respond, so that the cluster reunites as soon as a network partition heals
// (reconnect.go).
//
// A cluster of more than 32 nodes uses a slower failure detector (detector.go). Work that all nodes tend to do at once is paced
// (pace.go), and shed during congestion (congestion.go).
//
// Packets and streams from unauthenticated senders are rejected, counted in Stats and logged with rate limiting
// (log.go).
package gossip
