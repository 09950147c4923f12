package simnode

import (
	"bytes"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
)

// Parse parses a configuration.
func Parse(t *testing.T, text string) *config.Config {
	t.Helper()
	return ParseAt(t, "/etc/weir/weir.conf", text)
}

// ParseAt parses a configuration as the content of file.
func ParseAt(t *testing.T, file, text string) *config.Config {
	t.Helper()
	cfg, err := config.Load(config.Options{
		File: file, Hostname: "lb1", DefaultPort: 80,
		ReadFile: func(string) ([]byte, error) { return []byte(text), nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

// Eventually waits until cond returns true.
func Eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(2 * Timeout); !cond(); <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("never: %s", what)
		}
	}
}

// Output captures stderr and lets tests wait for text.
type Output struct {
	mu      sync.Mutex
	text    bytes.Buffer
	changed chan struct{}
}

// Write appends p and wakes the callers of Wait.
func (o *Output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.text.Write(p)
	if o.changed != nil {
		close(o.changed)
		o.changed = nil
	}
	return len(p), nil
}

// String returns all that has been written.
func (o *Output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// Wait returns when want has been written.
func (o *Output) Wait(t *testing.T, want string) {
	t.Helper()
	deadline := time.After(Timeout)
	for {
		o.mu.Lock()
		if strings.Contains(o.text.String(), want) {
			o.mu.Unlock()
			return
		}
		if o.changed == nil {
			o.changed = make(chan struct{})
		}
		changed := o.changed
		o.mu.Unlock()
		select {
		case <-changed:
		case <-deadline:
			t.Fatalf("%q was not written:\n%s", want, o)
		}
	}
}

// State applies changes to a state.State without a Raft log.
type State struct{ State *state.State }

// MustApply applies a change that must be accepted.
func (a *State) MustApply(t *testing.T, c state.Change) {
	t.Helper()
	var r state.Result
	index := a.State.Index() + 1
	a.State, r = a.State.Apply(state.Command{Change: c}, index, time.Unix(int64(index), 0))
	if r.Code != state.Accepted {
		t.Fatalf("apply %+v: %+v", c, r)
	}
}
