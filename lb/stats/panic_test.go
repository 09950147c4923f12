package stats

import "testing"

func TestPanicLeavesShardUnlocked(t *testing.T) {
	t.Parallel()
	c := new(Collector)
	shard := c.acquireShard()
	c.releaseShard(shard)
	defer func() {
		if recover() == nil || !shard.mu.TryLock() {
			t.Error("no panic, or the shard is still locked")
		}
	}()
	c.eachShard(func(*counterShard) { panic("bug") })
}
