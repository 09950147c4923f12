package simhost

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const (
	// maxStalledSeconds is for how long, in real time, the clock of a bubble may stand still. It allows for a very busy machine.
	maxStalledSeconds = 60
	// lingerTime is how long a goroutine may outlive its test.
	lingerTime = 5 * time.Minute
)

// Test is like synctest.Test, with three additions:
//
//   - The clock starts at the real time, so that it follows package variables and roughly agrees with the times of files.
//   - If the clock stands still, the process exits and prints the goroutines that keep it from advancing.
//   - A goroutine that never ends fails the test instead of the process.
func Test(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	initResolver()
	w := &watchdog{test: t.Name()}
	done := make(chan struct{})
	defer close(done)
	go w.watch(done)
	defer func() {
		if deadlock := recover(); deadlock != nil {
			t.Errorf("%v\n%s", deadlock, w.stacks(true))
		}
	}()
	start := time.Now()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(start))
		w.follow(t)
		t.Cleanup(func() { time.Sleep(lingerTime) })
		f(t)
	})
}

// initResolver makes package net create its global channels outside of any bubble. It sends nothing.
func initResolver() {
	refuse := func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported }
	_, _ = (&net.Resolver{PreferGo: true, Dial: refuse}).LookupHost(context.Background(), "weir.invalid.")
}

// watchdog watches the clock of a bubble from outside.
type watchdog struct {
	test    string
	bubble  atomic.Value // the text with which the header of each of its stacks ends
	seconds atomic.Int64
}

// follow counts the fake seconds until the test ends.
func (w *watchdog) follow(t *testing.T) {
	header, _, _ := strings.Cut(stackTraces(false), "\n")
	w.bubble.Store(header[strings.LastIndex(header, ",")+1:])
	done := make(chan struct{})
	t.Cleanup(func() { close(done) })
	go func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(time.Second):
				w.seconds.Add(1)
			}
		}
	}()
}

func (w *watchdog) watch(done <-chan struct{}) {
	for stalled := 0; stalled < maxStalledSeconds; stalled++ {
		before := w.seconds.Load()
		select {
		case <-done:
			return
		case <-time.After(time.Second):
		}
		if w.seconds.Load() != before {
			stalled = 0
		}
	}
	fmt.Printf("--- FAIL: %s: fake time stands still because of these goroutines; see task.SlowMutex\n\n%s", w.test, w.stacks(false))
	os.Exit(1)
}

// stacks returns those of the bubble's goroutines that are durably blocked, or those of the others.
func (w *watchdog) stacks(durable bool) string {
	var found strings.Builder
	bubble, _ := w.bubble.Load().(string)
	for stack := range strings.SplitSeq(stackTraces(true), "\n\n") {
		header, _, _ := strings.Cut(stack, "\n")
		if strings.HasSuffix(header, bubble) && strings.Contains(header, "(durable)") == durable {
			found.WriteString(stack + "\n\n")
		}
	}
	return found.String()
}

func stackTraces(all bool) string {
	for size := 16 << 10; ; size *= 8 {
		buffer := make([]byte, size)
		if n := runtime.Stack(buffer, all); n < size {
			return string(buffer[:n])
		}
	}
}
