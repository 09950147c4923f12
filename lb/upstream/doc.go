// Package upstream implements load balancing: it picks the peer for each attempt of a request and records the outcome.
// It opens no sockets and knows nothing about HTTP. Callers pass the time, in nanoseconds on a clock of their choice;
// only removed.go reads the wall clock, because nodes share its deadlines, and outage.go and unreachable.go, to limit a wait.
//
// # Pools and peer records
//
// A [Pool] is an immutable set of peers with their addresses, weights, limits, admin states and health. Any change
// builds a new Pool and swaps one pointer, so a request never sees a new peer with a stale health status. Runtime state
// (active requests, failures, current weight, counters, idle connections) lives in a per-peer record that the new Pool
// shares with the old one; see [NewPool] and [Pool.TakeOver].
//
// # Inputs
//
// An [Upstream] outlives its Pools. It stores the latest value of four independent inputs and builds each Pool from all
// of them: the configured server lines, runtime edits and admin states ([Table.SetOverlay]), DNS answers
// ([Upstream.SetDNSAnswer]) and health check results ([Upstream.SetHealth]). A [Table] holds the upstreams by name and
// applies a new configuration in two phases: [Table.Prepare] builds the new Pools without affecting traffic, and
// [Table.Commit] activates them.
//
// # Peer state
//
// The server line, the operator's [AdminState] and the [HealthStatus] are set independently. Only [Combine] merges
// them, together with passive failures, into one [State].
//
// # Picking a peer
//
// A request uses one [PickArgs] for all its attempts at an upstream. Each attempt calls [Pool.Pick] and then
// [Pool.Release] with the [Outcome]. A peer is not picked twice for the same request. Pick applies the balancing method
// to the primary servers and, if none is available, to the backup servers. Ejected outliers are the last resort
// (ejection.go). locality.go restricts the primary servers to those near the node, and avoidfailed.go keeps a retry
// from the peers that have just failed.
//
// In a large upstream a pick examines only a few peers: loadcache.go caches their loads and ranks.go indexes the
// round-robin order. least_time still scans all peers if their weights differ or inflight is set.
//
// # Sticky sessions
//
// [Pool.BindSticky] binds a request to the peer named by its cookie, route or session ID. [Pool.AppendStickyID] writes the
// cookie value for the response, and [Pool.LearnSession] records an application session in a table. Every method prefers the
// bound peer and rebinds the client only if that peer has failed it (hold.go). A draining peer keeps its bound clients.
// After an outage of all peers, [Pool.RecheckStickyPeer] checks the bound peer before the client is rebound (outage.go).
// A client belongs to a backend (backend.go), not to a server line. backendindex.go and formerids.go find it when its ID has changed.
// Package sticky has the cookie format, the keys and the session table.
//
// # Queueing and slow start
//
// If no peer is available, a request may wait in the upstream's [Queue]. [Wait] blocks
// the request's own goroutine. Any event that may free capacity wakes the first waiter. A peer with
// slow_start ramps up its weight when it becomes usable; see slowstart.go.
//
// # Shared load
//
// With Config.SharesLoad, the methods compare the requests of all nodes, and a peer's max_conns is a set of slots that the nodes pass
// around; see sharedload.go. A request whose slot is on another node waits for it in [WaitForPeer] (borrow.go).
//
// # Passive health checks
//
// As in nginx, a failure counts toward the peer's fails (failures.go) and sets both its timestamps, accessed and checked,
// to the current second. At max_fails the peer is skipped until more than fail_timeout has
// passed since checked. The next pick then sets checked to now, so exactly one trial request per fail_timeout reaches
// the peer. If it succeeds (accessed is older than checked), the failures are cleared; otherwise a new period starts.
// [Pool.RecordAttemptAccepted] reports success before the attempt ends, and [Upstream.ReenablePeer] lets an active health check end the
// period early. So does a request that finds all peers disabled (lastresort.go).
//
// A discovered peer that cannot be reached is reported, so that its name is looked up again (unreachable.go).
package upstream
