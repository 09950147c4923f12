package store

import (
	"errors"
	"io/fs"
	"sync"
	"time"
)

// backgroundTasks coordinates a zone's background goroutines.
type backgroundTasks struct {
	once        sync.Once
	stop        chan struct{}
	wakeManager chan struct{} // wakes the cache manager goroutine; buffered with capacity 1
	wg          sync.WaitGroup
}

func (w *backgroundTasks) init() {
	w.stop = make(chan struct{})
	w.wakeManager = make(chan struct{}, 1)
}

// start launches the background goroutines on the first call. Later calls only wake the manager.
func (w *backgroundTasks) start(z *Zone) {
	w.once.Do(func() {
		z.loadPurgeLog()
		z.startTask("cache loader", z.runLoader)
		z.startTask("cache manager", z.runManager)
		z.startTask("check for deleted cache files", z.runDeletedFileCheck)
	})
	z.wakeManager()
}

// startTask runs loop in a goroutine that shutdown waits for, and restarts it after a panic.
func (z *Zone) startTask(name string, loop func()) {
	z.background.wg.Go(func() { z.conf.Load().Tasks.Loop(z.background.stop, name, loop) })
}

// shutdown stops the background goroutines and closes all open entries.
func (z *Zone) shutdown() {
	z.background.once.Do(func() {}) // mark the sync.Once as done, so that a later call to start launches no goroutines
	z.prefixPurges.mu.Lock()        // keeps startPurger from starting a goroutine during shutdown
	close(z.background.stop)
	z.prefixPurges.mu.Unlock()
	z.background.wg.Wait()
	z.closeOpenEntries(func(*Entry) bool { return true })
}

// sleep waits for d. It returns false if the zone shuts down first.
func (z *Zone) sleep(d time.Duration) bool {
	select {
	case <-z.background.stop:
		return false
	case <-time.After(d):
		return true
	}
}

// batchThrottle splits background work on cache files into batches, with a sleep after each.
type batchThrottle struct {
	limits       BatchLimits
	filesInBatch int
	batchStart   time.Time
}

func (t *batchThrottle) startBatch(p BatchLimits) {
	*t = batchThrottle{limits: p, batchStart: time.Now()}
}

// countFileAndShouldSleep counts one processed file and reports whether the batch has reached its file or time limit, so
// that the caller should sleep.
func (t *batchThrottle) countFileAndShouldSleep() bool {
	t.filesInBatch++
	return t.filesInBatch >= t.limits.Files || time.Since(t.batchStart) >= t.limits.Threshold
}

// wakeManager wakes the cache manager if a limit may be exceeded.
func (z *Zone) wakeManager() {
	o := z.conf.Load()
	if o.MinFree == 0 && !z.overSizeLimits(o) {
		return
	}
	select {
	case z.background.wakeManager <- struct{}{}:
	default: // a wakeup is already pending
	}
}

// Upper limits on the manager's sleep. min_free needs polling because other programs also use the disk.
const (
	maxManagerSleep     = time.Minute
	minFreePollInterval = 10 * time.Second
)

// runManager is the cache manager. It evicts inactive entries, and evicts in LRU order while the zone is too large or
// its disk too full.
func (z *Zone) runManager() {
	for {
		select {
		case <-z.background.stop:
			return
		case <-z.background.wakeManager:
		case <-time.After(z.evictBatch()):
		}
	}
}

// evictBatch evicts one batch of entries and returns the delay until the next.
func (z *Zone) evictBatch() time.Duration {
	if z.zoneSet.evictionPaused.Load() {
		return maxManagerSleep
	}
	o := z.conf.Load()
	var t batchThrottle
	t.startBatch(o.ManagerLimits)
	for {
		over := z.needsEviction(o)
		now := time.Now()
		cutoff := now.Add(-o.InactiveTimeout).Unix()
		if !z.evictOldestIf(func(used uint32) bool { return over || int64(used) <= cutoff }) {
			break
		}
		if t.countFileAndShouldSleep() {
			return o.ManagerLimits.Sleep
		}
	}
	if z.diskErrors.indexFullLogged.Load() && z.keyCount.Load() < o.maxKeys()/8*7 {
		z.diskErrors.indexFullLogged.Store(false)
	}
	return z.nextEvictionDelay(o)
}

// overSizeLimits reports whether the zone exceeds max_size or the capacity of keys_zone.
func (z *Zone) overSizeLimits(o *Options) bool {
	return (o.MaxSize > 0 && z.diskBlocks.Load()*blockSize > o.MaxSize) || z.keyCount.Load() > o.maxKeys()
}

// needsEviction reports whether the zone is over its limits or free space is below min_free.
func (z *Zone) needsEviction(o *Options) bool {
	if z.overSizeLimits(o) {
		return true
	}
	if o.MinFree == 0 {
		return false
	}
	free, err := z.fsys.FreeSpace(z.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a deleted directory holds nothing to evict
		z.diskErrors.report(z, opListDir, err)
	}
	return err == nil && free < o.MinFree
}

// nextEvictionDelay returns how long the manager may sleep before the oldest entry becomes inactive.
func (z *Zone) nextEvictionDelay(o *Options) time.Duration {
	wait := min(maxManagerSleep, o.InactiveTimeout) // an entry stored while the manager sleeps cannot expire sooner than InactiveTimeout
	if o.MinFree > 0 {
		wait = minFreePollInterval
	}
	if _, used, found := z.oldestKey(); found {
		due := time.Unix(int64(used), 0).Add(o.InactiveTimeout)
		wait = min(wait, max(time.Until(due), o.ManagerLimits.Sleep))
	}
	return wait
}
