package node

import (
	"errors"
	"runtime"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
)

func TestEnvironment(t *testing.T) {
	t.Parallel()
	now := map[string]string{"TZ": "UTC", "PATH": "/bin", "A": "1", "GOGC": "50"}
	lookup := func(name string) (string, bool) {
		v, ok := now[name]
		return v, ok
	}
	tests := []struct {
		name string
		list []config.Env
		want string
	}{
		{"none named", nil, "TZ=UTC GOGC=50"},
		{"kept", []config.Env{{Name: "A"}}, "TZ=UTC GOGC=50 A=1"},
		{"kept but absent", []config.Env{{Name: "B"}}, "TZ=UTC GOGC=50"},
		{"set", []config.Env{{Name: "A", Value: "2", Set: true}, {Name: "B", Set: true}}, "TZ=UTC GOGC=50 A=2 B="},
		{"set twice", []config.Env{{Name: "A", Value: "2", Set: true}, {Name: "A", Value: "3", Set: true}}, "TZ=UTC GOGC=50 A=3"},
		{"zone", []config.Env{{Name: "TZ", Value: "Asia/Tokyo", Set: true}}, "TZ=Asia/Tokyo GOGC=50"},
	}
	for _, tt := range tests {
		if got := strings.Join(buildEnvironment(tt.list, lookup), " "); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
}

// Requests do not wait for a processor during a reload, regardless of worker_processes.
func TestReloadAddsProcessor(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	h := newHarness(t)
	h.loadErr = errors.New("load failed")
	o := h.options()
	o.ManagesProcessSettings = true
	n, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	n.cfg = &config.Config{Main: config.Main{WorkerProcesses: before}}
	built := n.startReload()
	during := runtime.GOMAXPROCS(0)
	if err := n.applyReload(<-built, false); !errors.Is(err, h.loadErr) {
		t.Errorf("applyReload: got %v, want the load error", err)
	}
	if after := runtime.GOMAXPROCS(0); during != before+1 || after != before {
		t.Errorf("%d processors before, %d meanwhile, %d after", before, during, after)
	}
}

func TestProfileOnlyOnLoopback(t *testing.T) {
	t.Parallel()
	for _, address := range []string{"0.0.0.0:0", "[::]:0", "192.0.2.1:0", "localhost:0", ":0", "x"} {
		if s, err := servePprof(host.Host{}, address); err == nil {
			t.Errorf("%s was accepted", address)
			s.Close()
		}
	}
	s, err := servePprof(host.Host{}, "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}
