// Package loadsync shares the load of upstreams and limit_conn zones among the processes of a cluster.
//
// Each process is a member, and has one connection to the coordinator: the node that has shared its load for the longest time
// (service.go). A member sends reports (member.go), and the coordinator sends updates (coordinator.go). Both hold only what has changed,
// and are paced (pacer.go). They carry two independent things:
//
//   - Counts. The coordinator tells each member the sum of the other members' counts (counts.go).
//   - Slots. The coordinator lends the slots of max_conns (slots.go). A request runs only in a slot that its process holds. A member keeps
//     unused slots until another one waits for them (account.go), so a limit that is not reached costs no round trip.
//
// Nothing is stored. Each member tells a new coordinator what it holds, and that coordinator lends nothing until it has heard from all
// of them, or Timeout has passed. A member that reaches no other node is its own coordinator, so each side of a partition has the whole
// limit.
package loadsync
