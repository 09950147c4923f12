package store

import (
	"sync"
	"time"
)

// background coordinates a zone's background goroutines.
type background struct {
	once sync.Once
	stop chan struct{}
	wake chan struct{} // capacity 1
	wg   sync.WaitGroup
}

func (w *background) init() {
	w.stop, w.wake = make(chan struct{}), make(chan struct{}, 1)
}

// start launches the loader and the cache manager on the first call. Later calls only wake the manager.
func (w *background) start(z *Zone) {
	w.once.Do(func() {
		z.loadPurgeLog()
		w.wg.Go(z.runLoader)
		w.wg.Go(z.runManager)
	})
	z.wakeManager()
}

// shutdown stops the background goroutines and closes all live entries.
func (z *Zone) shutdown() {
	z.background.once.Do(func() {}) // prevent a later start
	z.purges.mu.Lock()              // synchronize with startPurger
	close(z.background.stop)
	z.purges.mu.Unlock()
	z.background.wg.Wait()
	z.closeLive(func(*Entry) bool { return true })
}

// sleep waits for d. It returns false if the zone shuts down first.
func (z *Zone) sleep(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-z.background.stop:
		return false
	case <-t.C:
		return true
	}
}

// throttle splits background work into batches.
type throttle struct {
	limits  BatchLimits
	n       int
	started time.Time
}

func (t *throttle) startBatch(p BatchLimits) { *t = throttle{limits: p, started: time.Now()} }

// batchFull counts one file and reports whether it is time to sleep.
func (t *throttle) batchFull() bool {
	t.n++
	return t.n >= t.limits.Files || time.Since(t.started) >= t.limits.Threshold
}

// wakeManager wakes the cache manager if a limit may be exceeded.
func (z *Zone) wakeManager() {
	o := z.conf.Load()
	if o.MinFree == 0 && !z.overLimits(o) {
		return
	}
	select {
	case z.background.wake <- struct{}{}:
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
		t := time.NewTimer(z.evictBatch())
		select {
		case <-z.background.stop:
			t.Stop()
			return
		case <-z.background.wake:
			t.Stop()
		case <-t.C:
		}
	}
}

// evictBatch evicts one batch of entries and returns the delay until the next.
func (z *Zone) evictBatch() time.Duration {
	if z.set.evictionPaused.Load() {
		return maxManagerSleep
	}
	o := z.conf.Load()
	var t throttle
	t.startBatch(o.Manager)
	for {
		over := z.needsEviction(o)
		now := time.Now()
		cutoff := now.Add(-o.Inactive).Unix()
		if !z.evictOldestIf(func(used uint32) bool { return over || int64(used) <= cutoff }) {
			break
		}
		if t.batchFull() {
			return o.Manager.Sleep
		}
	}
	if z.diskErrors.indexFull.Load() && z.keys.Load() < o.maxKeys()/8*7 {
		z.diskErrors.indexFull.Store(false)
	}
	return z.nextEvictionDelay(o)
}

// overLimits reports whether the zone exceeds max_size or the capacity of keys_zone.
func (z *Zone) overLimits(o *Options) bool {
	return o.MaxSize > 0 && z.blocks.Load()*blockSize > o.MaxSize || z.keys.Load() > o.maxKeys()
}

// needsEviction reports whether the zone is over its limits or free space is below min_free.
func (z *Zone) needsEviction(o *Options) bool {
	if z.overLimits(o) {
		return true
	}
	if o.MinFree == 0 {
		return false
	}
	free, err := z.sys.FreeSpace(z.path)
	if err != nil {
		z.diskErrors.report(z, opList, err)
		return false
	}
	return free < o.MinFree
}

// nextEvictionDelay returns how long the manager may sleep before the oldest entry becomes inactive.
func (z *Zone) nextEvictionDelay(o *Options) time.Duration {
	wait := min(maxManagerSleep, o.Inactive) // entries stored in the meantime expire later than this
	if o.MinFree > 0 {
		wait = minFreePollInterval
	}
	if _, used, found := z.oldest(); found {
		due := time.Unix(int64(used), 0).Add(o.Inactive)
		wait = min(wait, max(time.Until(due), o.Manager.Sleep))
	}
	return wait
}
