// Package reach finds out which upstreams this node and the others reach, and how much the difference matters to clients.
//
// An idle node believes that all servers are up, so nodes compare only what they have probed. Nothing is probed without a suspicion:
//
//  1. A node whose requests get no response, or whose health checks all fail, probes the upstream and publishes a failure.
//  2. The other nodes probe that upstream until they have reached it for a few seconds.
//  3. One that reaches it first probes its other upstreams (a sweep), and then publishes its success together with its own failures.
//  4. The first node weighs what it misses against what the other does, and reports that to package readiness.
//
// A node that has only the backup servers of an upstream takes the same steps, but asks about the primary servers.
//
// The results travel by gossip, which still works on a node without descriptors or with a blocked TCP port.
//
//	tracker.go   the state of each probed upstream, and the steps above
//	schedule.go  which probes run when
//	probe.go     one probe
//	compare.go   what a node has missed, and its differences from the others
//	weight.go    the rules for which upstreams count
//	usage.go     how much the cluster's clients use each upstream
//	memory.go    what outlasts a process
//	check.go     the probes of a drain
//	record.go    the gossip records
package reach
