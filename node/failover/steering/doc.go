// Package steering keeps connections alive while a shared address moves, and spreads the clients of an address with "distribute" over
// all nodes. A shared address is a virtual IP that moves by ARP or neighbor discovery, or one that BGP announces with "distribute".
// The package needs no quorum. It decides where packets go, and a netif.Steerer makes the kernel pass them on.
//
// Giving a node no new clients is cheap and can be undone, so a suspicion is enough for that. Ending its connections is neither. They end
// only if the node has restarted or has been away for awayLimit, at an operator's time limit, or if their clients no longer answer.
//
// A node is active for an address while it may have connections whose packets arrive elsewhere. It then exchanges offers with all
// other nodes, and they probe the paths between them. A holder sends a standing offer, so that the others can count it as active
// when it falls silent. While no node is active, the kernel has no rules.
//
//	service.go     the loop, and its start and end
//	address.go     this node's role for an address
//	kernel.go      applying the plan of an address
//	plan.go        offers, and the plan that follows from them
//	exchange.go    the RPC that carries offers
//	path.go        the probes between the nodes
//	move.go        the preparation of a virtual IP's planned move
//	keep.go        the connections that remain when an address or a share leaves this node; limit.go has their time limit
//	publish.go     the list of connections that each node sends to its successors, and lists.go their copies
//	absence.go     what a successor does with such a list while its owner is silent
//	prompt.go      telling clients that their connections are lost
//	fault.go       leaving the distribution when connections fail on this node but not on the holder
//	comparison.go  asking the holder how its connections fare; halfopen.go finds the stalled handshakes
//	acks.go        closing the kept connections whose packets no longer pass
//	handover.go    the state for an upgrade
//	status.go      routes, problems and metrics
package steering
