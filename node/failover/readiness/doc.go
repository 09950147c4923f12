// Package readiness decides whether a node takes traffic. Components report Facts, Decide turns them into a Decision, and an Owner
// publishes that. `ready` locations, BGP, gossip, the status and the virtual IPs all follow it.
//
//	facts.go    what the components report
//	history.go  the one count of failures, and the delay after them
//	decide.go   the rules; package placement ranks the nodes
//	owner.go    storing and logging decisions
//	loss.go     the comparison of nodes that cannot gossip
//
// A node that gives up its traffic keeps its ports open. It compares itself only with ready nodes, so two never leave their traffic to
// each other, and a fault that all nodes share moves nothing. An operator adds causes of an outage with local_check; package localcheck
// reports them as one fact. docs/reference/failover.md has the rules for operators.
package readiness
