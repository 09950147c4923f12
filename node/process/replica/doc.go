// Package replica keeps the processes of one node consistent during and after an upgrade.
//
// The process that holds the data directory is the primary and owns all state. Every other process that still has clients is a
// replica of it:
//
//   - The primary streams cluster state, keyval entries and health status to each replica, and acknowledges a change only when
//     they have applied it (primary.go, follow.go).
//   - A replica reads and writes learned sessions in the primary's tables (sessions.go), and counts limit_req there (limit.go).
//   - The features of a replica call those of the primary, as for OpenID Connect sessions and the audit log (calls.go).
//   - A replica reports the statistics of its requests to the primary (stats.go), and which upstream servers it uses (usage.go).
//   - A replica forwards API and metrics requests to the primary (admin.go), and cache purges are repeated in every process (purge.go).
//
// Each process counts max_fails by itself, and also limit_conn and max_conns unless they have "sync" in a cluster.
//
// Replicas reach the primary by HTTP over a [Queue] that is passed on in each upgrade. Only the primary accepts from it, so
// a replica finds the current one after any number of upgrades and rollbacks.
//
// Between two primaries, whatever needs one waits for a bounded time, and other requests are routed by the last known state.
package replica
