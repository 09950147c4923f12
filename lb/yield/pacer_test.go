package yield

import (
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/host"
)

// The tests of the Pacer are not parallel, because they keep the CPUs busy.

func startPacer(t *testing.T) *Pacer {
	p, err := NewPacer(host.Host{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	return p
}

func compute(d time.Duration) {
	for began := time.Now(); time.Since(began) < d; {
	}
}

// The delay is counted in steps of the clients, so a busy machine does not lengthen it.
func TestMessageOvertakesBusyClients(t *testing.T) {
	const clients = 400
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	p := startPacer(t)
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	var steps, stepsAtSend atomic.Int64
	var running sync.WaitGroup
	defer running.Wait()
	for range clients {
		running.Go(func() {
			p.Checkpoint()
			compute(time.Millisecond)
			if steps.Add(1) == clients/10 {
				stepsAtSend.Store(steps.Load())
				w.WriteString("x")
			}
		})
	}
	if _, err := r.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if delay := steps.Load() - stepsAtSend.Load(); delay > clients/4 {
		t.Errorf("the message has waited for %d of %d clients", delay, clients)
	}
}

func TestBlockedClientsDelayNobody(t *testing.T) {
	const clients = 200
	p := startPacer(t)
	var computed, running sync.WaitGroup
	computed.Add(clients)
	for range clients {
		running.Go(func() {
			p.Checkpoint()
			compute(500 * time.Microsecond)
			computed.Done()
			computed.Wait()
			p.Checkpoint()
		})
	}
	running.Wait()
}

func TestClosedPacerAdmitsAll(t *testing.T) {
	p := startPacer(t)
	p.mu.Lock()
	p.isProbing = true // a probe that does not return
	p.mu.Unlock()
	var running sync.WaitGroup
	running.Go(p.Checkpoint)
	for hasWaiter := false; !hasWaiter; runtime.Gosched() {
		p.mu.Lock()
		hasWaiter = p.waiting > 0
		p.mu.Unlock()
	}
	p.Close()
	running.Wait()
	p.Checkpoint()
}
