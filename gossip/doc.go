// Package gossip tells the nodes of a cluster of each other: who is there and alive, what each saw of the upstream
// servers, and which sticky sessions it learned. Nothing here is agreed on: each node says what only it can say, and
// everyone believes the newest word of each. What must not diverge belongs in package consensus.
//
// Membership and failure detection are those of SWIM, by github.com/hashicorp/memberlist, on one port, UDP and TCP,
// encrypted with a ring of keys. What nodes say is kept in a table with the state of each (table.go): a record replaces an
// older one of the same key, and the records of a node are numbered without gaps, so that "node A, run 3, up to 812" names
// all that A said, and a version vector all that a table holds. Two ways lead to the same tables:
//
//   - broadcast: a new record goes out at once in a packet to some members, and rides on the packets of the failure
//     detector a few more times (broadcast.go, broadcastqueue.go). Fast, but neither certain nor cheap for many.
//   - anti-entropy: two members compare their version vectors by stream, and each sends what the other lacks
//     (antientropy.go). They do when there is too much for packets, with their neighbours (graph.go), and when the hash of a vector that comes with each
//     acknowledgement of a ping differs (ack.go). This is what brings the last word to the last node.
//
// Both are there because memberlist's own broadcasts and push/pull, which they replace, were measured among 50 nodes: a
// record took up to 24.6 s to the last of them, and 1,000 at once 6 to 46 s. They take 0.2 s and 1 s now.
//
// Learned sessions have no table here, since lb keeps one: they are sent to chosen members, acknowledged, and sent
// again after a broken connection (sender.go, queue.go).
//
// Members that are taken for dead are pinged until they respond, so that a partition ends when it heals (reconnect.go).
//
// Packets and streams of strangers are refused, counted (Stats) and told in one line of the log each (log.go).
package gossip
