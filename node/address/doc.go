// Package address keeps the virtual addresses of a cluster on living nodes. Nobody is asked and nothing is agreed on:
// each node knows from gossip what all say of themselves, and concludes alike who is to hold which address (assign.go).
//
// An Agent brings about what falls to its node (agent.go), by a Machine, which may live in another process since it takes
// the rights of root (machine.go). Three things keep an address from being on two nodes:
//
//   - Before a node takes it, nobody may answer for it (wire.go, arp.go, neighbor.go).
//   - The kernel gets it for two seconds at a time, so it vanishes with the process that renews it. One that was held up
//     for longer does not renew it, but begins anew.
//   - A holder keeps probing for it, and so finds a second holder after a network partition. The one with the higher rank
//     keeps it, or else the one with the lower hardware address (standing.go).
//
// A node that sees half of its cluster or less may be the one that is cut off. It holds addresses only as long as their
// gateway answers, and releases them to a node with a higher rank that probes for them.
package address
