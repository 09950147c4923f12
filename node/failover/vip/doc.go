// Package vip implements virtual IP failover: it keeps the cluster's virtual IPs on live nodes. It needs no
// consensus. Every node learns the claims of all nodes from gossip and computes the same assignment (placement.AssignVIPs).
//
// An Agent applies this node's part of the assignment (agent.go, reconcile.go, address.go) through a VIPManager, which needs root privileges and
// may therefore run in another process (manager.go). Three mechanisms keep an address from being on two nodes:
//
//   - A node acquires an address only if no host answers probes for it (acquire.go, probeconn.go, arp.go, neighbor.go).
//   - The address is added to the kernel with a two-second lease, so it disappears when the renewing process dies. A process
//     that stalled for longer does not renew it, but probes again.
//   - A holder keeps probing, which reveals a second holder after a network partition. A node that has lost what clients
//     use yields; otherwise the higher rank keeps the address, and then the lower MAC address (connectivity.go, conflict.go).
//
// Split-brain protection: a node without a majority may be the one that is partitioned. It holds addresses only while
// their gateway responds, and releases them to a higher-ranked node that probes for them.
//
// Every node follows the route of each address (link.go, route.go) and probes its gateway (gatewayprobe.go). It leaves the address to
// the others if only they get answers (clientlink.go). The agent reports that and its other faults to package readiness, which decides
// when addresses may move back (flap.go).
//
// A release closes no connection that a ConnectionKeeper can keep (keep.go). Before a planned one, that arranges for the successor to pass
// on their packets.
//
// Switches may limit the rate of ARP packets, so probes and announcements share a budget (arplimit.go, announce.go).
//
// A virtual IP with "mode=cloud" shares only the assignment with these. It is on the loopback interface of every node
// (loopback.go), and the holder's "run=" hook points the provider at it (cloud.go). hook.go runs the hooks of both kinds.
//
// The package reaches the network interfaces through a netif.Kernel, which it takes from a host.Host (host.go). That is Linux on the
// real machine (kernel.go), and the result of the machine's Interfaces method in a simulation.
package vip
