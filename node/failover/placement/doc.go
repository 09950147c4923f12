// Package placement describes a node as failover sees it, and has the rules that choose among nodes. They are pure functions, so nodes with
// the same view come to the same result.
//
//	node.go    Node; claim.go has its claims on addresses, and details.go what it says when it is asked
//	rank.go    whether a node should leave its traffic to the others, for package readiness
//	assign.go  which node holds each virtual IP, for package vip
//	assess.go  whether a node can take an address (address.go), for a drain and the failover report of package handover
package placement
