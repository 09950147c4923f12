package task

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestSlowMutexExcludesWhileFakeTimePasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu SlowMutex
		var holders sync.WaitGroup
		start := time.Now()
		for range 3 {
			holders.Go(func() {
				mu.Lock()
				defer mu.Unlock()
				time.Sleep(time.Second)
				if mu.TryLock() {
					t.Error("TryLock has locked a locked mutex")
				}
			})
		}
		holders.Wait()
		if elapsed := time.Since(start); elapsed != 3*time.Second {
			t.Errorf("three holders took %v, want 3s", elapsed)
		}
	})
}

func TestSlowRWMutexIsSharedOnlyByReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu SlowRWMutex
		start := time.Now()
		for range 2 {
			mu.RLock()
			time.AfterFunc(time.Second, mu.RUnlock)
		}
		mu.Lock()
		time.AfterFunc(time.Second, mu.Unlock)
		mu.RLock()
		if elapsed := time.Since(start); elapsed != 2*time.Second {
			t.Errorf("two readers and a writer took %v, want 2s", elapsed)
		}
	})
}
