// Package audit keeps the audit log: who changed what, exported a secret or was refused. Package admin reports the actions.
//
//	entry.go     an entry, and the record that stores it
//	record.go    turns an action into a record; retries share one
//	refusals.go  counts repeated refusals instead of storing each
//	log.go       the bounded set of records
//	journal.go   the set's file in the data directory
//	peers.go     replication to the other nodes
//	output.go    the audit_log directive
//	queue.go     keeps a failing or hung disk off the caller's path
//	transfer.go  backups and upgrades; upgrade.go registers the latter with the node
//	routes.go    the query; service.go has the wiring, the controller and the health problems
//
// The log is not in the Raft state. It must accept entries without a quorum and from a node that is leaving. Instead every node
// has the whole log. A node sends each new record to the others and waits briefly for them, and regularly fetches the records that it
// lacks. Merging is commutative and idempotent, so all nodes converge, and a restored backup only adds to the log.
package audit
