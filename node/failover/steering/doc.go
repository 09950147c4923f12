// Package steering keeps connections alive while a shared address moves, and spreads the clients of an address with "distribute" over
// all nodes. A shared address is a virtual IP that moves by ARP or neighbor discovery, or one that BGP announces with "distribute".
// The package needs no quorum. It decides where packets go, and a netif.Steerer makes the kernel pass them on.
//
// A node is active for an address while it may have connections whose packets arrive elsewhere. It then exchanges offers with all
// other nodes, and they probe the paths between them. While no node is active, the kernel has no rules and the nodes send no offers.
//
//	service.go   the loop, and its start and end
//	address.go   this node's state for an address, and the kernel's plan
//	plan.go      offers, and the plan that follows from them
//	exchange.go  the RPC that carries offers
//	move.go      the preparation of a virtual IP's planned move
//	keep.go      the connections that remain when an address or a share leaves this node, and their time limit
//	publish.go   the list of long connections that each node sends to its successors
//	prompt.go    what a successor does with such a list after a crash
//	handover.go  the state for an upgrade
//	status.go    routes, problems and metrics
package steering
