package memo

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestValueIsSharedUntilItIsTooOld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var v Value[int]
		calls := 0
		get := func() int {
			return v.Get(time.Second, func() int {
				calls++
				return calls
			})
		}
		var callers sync.WaitGroup
		for range 10 {
			callers.Go(func() { get() })
		}
		callers.Wait()
		<-time.After(time.Second - 1)
		if got := get(); got != 1 {
			t.Errorf("before the value is too old: result %d, want 1", got)
		}
		<-time.After(1)
		if got := get(); got != 2 {
			t.Errorf("after the value is too old: result %d, want 2", got)
		}
	})
}
