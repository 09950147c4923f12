// Package steerer implements netif.Steerer for Linux 5.11 and later. It needs CAP_NET_ADMIN and CAP_NET_RAW, so it may run in the
// privileged process, and it checks every request against the configuration and the machine's subnets (check.go).
//
// Each address has an nftables table (rules.go). It holds no state for TCP, because the kernel's sockets show which node has a
// connection. A packet that belongs to another node is sent to that node's MAC address, unchanged except for its TTL.
//
//	steerer.go  the tables, the address on the loopback interface, and their leases
//	buckets.go  the hash table that spreads new connections
//	guard.go    what happens while a firewall reload has deleted a table
//	packets.go  probes of the path, and prompts for clients
//	obstacles.go  uses of an address that passing on packets cannot preserve
//	modules.go  loading the kernel's modules ahead of a move
//	sockets.go  the machine's TCP sockets
package steerer
