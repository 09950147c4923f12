// Package requestcost checks that a plain request does not become more expensive. Its tests count what weir executes for
// one request, and compare that with the budgets in testdata. `make request-cost` runs them.
//
// The counts do not depend on the machine or its load:
//
//   - The tests single-step weir with ptrace, so they need no hardware counters.
//   - They answer weir's clock reads with a fixed time, so no timer fires and no goroutine is preempted.
//   - They count only what goroutines execute. The scheduler's work depends on when the next packet arrives.
//   - The Go runtime is told to ignore all CPU features that only some models have.
//   - weir is built without its PGO profile, so a new profile changes nothing.
//
// The counts do not show cache misses, lock contention, or work that only some of the requests do. `make bench` does.
package requestcost
