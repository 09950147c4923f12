// Package rollout stores the versions of the shared configuration in the replicated state and activates them on all
// nodes, one node first.
//
// One document, the catalog, holds the list of versions, the current one, and the rollout in progress. Every step of a
// rollout is a conditional write of it, so only one rollout runs at a time and any new leader can continue it:
//
//	storing → validating → watching → activating → done
//	   ↓          ↓   ↘        ↓          ↓
//	   └────→ refused  validated └→ rolling_back → rolled_back
//
// Nodes receive no commands. Each derives from the catalog which version it must run, and reports its state when asked.
//
//	model.go    the types of the control socket and the API
//	service.go  their operations: apply, show, diff; rollback.go and status.go have the others, condition.go their "if_version"
//	export.go   the unredacted files of a version; match.go compares them with a hash
//	forward.go  a rollback on a node that does not follow the Raft log
//	catalog.go  the replicated document; migrate.go converts that of an earlier release
//	chunks.go   the files of the versions, by content hash
//	secret.go   "weir secret", which rolls out a new value as a version; secretstore.go has the documents
//	agent.go    on every node: validates and activates versions
//	watch.go    on the canary: compares what clients experience with the time before (traffic.go, collapse.go, locations.go)
//	lease.go    on every node: reverts an undecided version when the leader is gone
//	leader.go   on the leader: collects the nodes' reports and commits the next phase
//	decide.go   the pure function that chooses that phase, from what the leader knows about the nodes (observed.go)
//
// Package config confines a version to what the node's own file allows; see SECURITY.md.
package rollout
