package zone

import "sync/atomic"

// Outcome is the result of applying a limit to a request or connection.
type Outcome uint8

// Possible outcomes of applying a limit.
const (
	NotChecked Outcome = iota // no limit was applied
	Passed
	Delayed
	Rejected
	DelayedDryRun // would have been delayed
	RejectedDryRun
	NumOutcomes // binary upgrades transfer the counters by outcome number, so add new outcomes just above this line
)

// outcomeCounterShards is the number of counter shards, a power of two. Sharding avoids contention between CPUs.
const outcomeCounterShards = 16

// Tally counts how many requests a limit zone has passed, delayed and rejected.
type Tally struct {
	shards [outcomeCounterShards]struct {
		counts [NumOutcomes]atomic.Uint64
		_      [64 - 8*NumOutcomes]byte
	}
}

// Record counts one request with outcome o. key only selects the counter shard.
func (t *Tally) Record(key *Key, o Outcome) {
	t.shards[shardOf(key, outcomeCounterShards)].counts[o].Add(1)
}

// Counts returns the total for each outcome.
func (t *Tally) Counts() (sum [NumOutcomes]uint64) {
	for i := range t.shards {
		for o := range sum {
			sum[o] += t.shards[i].counts[o].Load()
		}
	}
	return sum
}

// Reset zeroes the counters.
func (t *Tally) Reset() {
	for i := range t.shards {
		for o := range NumOutcomes {
			t.shards[i].counts[o].Store(0)
		}
	}
}

// Add adds counts that the Counts method of another Tally returned.
func (t *Tally) Add(counts []uint64) {
	for o := range min(len(counts), int(NumOutcomes)) {
		t.shards[0].counts[o].Add(counts[o])
	}
}
