package tick

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTicksCoincide(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now() // a whole second
		<-time.After(700 * time.Millisecond)
		second := Next(time.Second)
		half := Next(500 * time.Millisecond)
		if a, b := <-second, <-half; !a.Equal(b) || a.Sub(start) != time.Second {
			t.Errorf("ticks after %v and %v, want both after 1s", a.Sub(start), b.Sub(start))
		}
		if next := <-Next(time.Second); next.Sub(start) != 2*time.Second {
			t.Errorf("next tick after %v, want 2s", next.Sub(start))
		}
	})
}
