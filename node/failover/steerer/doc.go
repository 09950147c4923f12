// Package steerer implements netif.Steerer for Linux 5.11 and later. It needs CAP_NET_ADMIN and CAP_NET_RAW, so it may run in the
// privileged process, and it checks every request against the configuration and the machine's subnets (check.go).
//
// Each address has two nftables tables. That of the IP family decides where a packet belongs (rules.go). It holds no state for TCP, because
// the kernel's sockets show which node has a connection. That of the netdev family sends the packet to the node's MAC address, unchanged
// except for its TTL (forward.go). Only a change needs a transaction: packets on the loopback interface renew the leases.
// An eBPF program would need CAP_BPF, which a process lacks that was upgraded under the systemd unit of 0.3.0.
//
//	steerer.go    the methods, and the address on the loopback interface
//	tables.go     writing, renewing and restoring the tables
//	buckets.go    the hash table that spreads new connections
//	guard.go      what happens while a firewall reload has deleted a table
//	packets.go    probes of the path, and prompts for clients
//	presence.go   asking silent peers for their MAC addresses
//	cookies.go    noticing SYN cookies, which must not be dropped
//	obstacles.go  uses of an address that passing on packets cannot preserve
//	modules.go    loading the kernel's modules ahead of a move
//	sockets.go    the machine's TCP sockets
package steerer
