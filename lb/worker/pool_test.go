package worker

import (
	"testing"
	"testing/synctest"
)

// waitTask runs until its channel is closed.
type waitTask chan struct{}

func (t waitTask) Run() { <-t }

// runBurst runs n tasks at the same time, and returns the number of goroutines that this started.
func runBurst(p *Pool[waitTask], n int) (started int) {
	release := make(waitTask)
	for range n {
		if p.Go(release) {
			started++
		}
	}
	close(release)
	synctest.Wait()
	return started
}

func TestRepeatedBurstsReuseGoroutines(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var p Pool[waitTask]
		defer p.Close()
		for i, want := range []int{500, 0, 0} {
			if started := runBurst(&p, 500); started != want {
				t.Errorf("burst %d started %d goroutines, want %d", i, started, want)
			}
			if reused := p.StopIdle(0); reused != 500-want {
				t.Errorf("burst %d reused %d goroutines, want %d", i, reused, 500-want)
			}
		}
	})
}

func TestStopIdleStopsUnusedGoroutines(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var p Pool[waitTask]
		defer p.Close()
		for _, step := range []struct{ burst, keep, want int }{
			{burst: 100, keep: 10, want: 100},
			{burst: 30, keep: 10, want: 40},
			{burst: 0, keep: 10, want: 10},
			{burst: 4, keep: 10, want: 10},
			{burst: 0, keep: 0, want: 0},
		} {
			runBurst(&p, step.burst)
			p.StopIdle(step.keep)
			if len(p.idle) != step.want {
				t.Errorf("%+v: %d idle goroutines", step, len(p.idle))
			}
		}
	})
}

// synctest fails the test if a goroutine is left.
func TestCloseStopsIdleBusyAndLaterGoroutines(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var p Pool[waitTask]
		runBurst(&p, 3)
		busy := make(waitTask)
		p.Go(busy)
		p.Close()
		close(busy)
		if started := runBurst(&p, 2); started != 2 {
			t.Errorf("a closed pool started %d goroutines for 2 tasks", started)
		}
	})
}
