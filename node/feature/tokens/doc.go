// Package tokens creates, verifies and revokes API tokens. Only their hashes are stored.
//
//	routes.go     the operations, and the connection to the node
//	documents.go  the stored tokens and revocations
//	registry.go   keeps this node's copy current, and verifies tokens with it
//	edit.go       creates, lists and revokes tokens
//	lifetime.go   the syntax of a token's lifetime
//	restore.go    merges the tokens of a backup with the present ones
//
// A node trusts its copy of the tokens for less than a second. It then catches up with the Raft leader or, if it cannot, fetches
// the tokens from the other nodes. So a revocation also takes effect on a node that was frozen, or whose Raft log does not advance.
// If no node confirms the copy, a token may only do what a viewer may.
package tokens
