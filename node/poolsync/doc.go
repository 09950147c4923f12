// Package poolsync keeps the servers of upstreams in step with DNS, Consul and Kubernetes, and equal on all nodes.
//
// Package discovery performs the lookups. A Service decides which of them this node performs and which answer its balancer uses. In a
// cluster, two nodes look up each name or service, up to three vote on a change, and all use the answer that Raft has committed. A node
// uses its own results if it is standalone, if no answer is committed, or if there has been no leader for a while.
//
//	service.go          the Service, its state and locks, and its background tasks
//	dependencies.go     what it needs of the cluster and the balancer; cluster.go builds on that
//	watch.go            one watch for each name or service, and the answer that the balancer gets for it
//	localprovider.go    the endpoints of Ingresses, which are neither stored nor shared
//	upstreamanswers.go  whether the answers of an upstream are current
//	recheck.go          new lookups after a reload, or when a server cannot be reached
//	handover.go         lookup results for the new process of an upgrade
//
// The nodes agree on an answer:
//
//	coordinator.go      each node's role in a lookup, and the RPC that returns its result
//	failure.go          failed lookups, which gossip announces so that other nodes take over
//	proposal.go         collects the votes on a changed result, and proposes the outcome to Raft
//	vote.go             counts the votes on each server; serverset.go has the answers as sets
//	flapping.go         detects answers whose servers keep leaving and returning
//
// Raft stores DNS answers in its own table, and the rest as documents:
//
//	endpoints.go        the endpoints from Consul and Kubernetes
//	removedservers.go   the servers that are kept although they are no longer listed
//	partialanswers.go   the names of whose servers DNS lists only a part at a time
//	foundnames.go       the search domain in which each name was found
//	cleanup.go          deletes what no node uses; use.go asks the nodes
package poolsync
