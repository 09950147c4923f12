package node

import (
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/program"
	"github.com/weir-lb/weir/config"
)

func TestEnvironment(t *testing.T) {
	t.Parallel()
	now := map[string]string{"TZ": "UTC", "PATH": "/bin", "A": "1", "GOGC": "50"}
	lookup := func(name string) (string, bool) { v, ok := now[name]; return v, ok }
	tests := []struct {
		name string
		list []config.Env
		want string
	}{
		{"none named", nil, "TZ=UTC GOGC=50"},
		{"kept", []config.Env{{Name: "A"}}, "TZ=UTC GOGC=50 A=1"},
		{"kept but not there", []config.Env{{Name: "B"}}, "TZ=UTC GOGC=50"},
		{"set", []config.Env{{Name: "A", Value: "2", Set: true}, {Name: "B", Set: true}}, "TZ=UTC GOGC=50 A=2 B="},
		{"set twice", []config.Env{{Name: "A", Value: "2", Set: true}, {Name: "A", Value: "3", Set: true}}, "TZ=UTC GOGC=50 A=3"},
		{"zone", []config.Env{{Name: "TZ", Value: "Asia/Tokyo", Set: true}}, "TZ=Asia/Tokyo GOGC=50"},
	}
	for _, tt := range tests {
		if got := strings.Join(environment(tt.list, lookup), " "); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
}

// Requests do not wait for a processor during a reload, regardless of worker_processes.
func TestReloadAddsProcessor(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	h := newHarness(t)
	h.loadErr = errors.New("no way")
	o := h.options()
	o.OwnProcess = true
	n, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	n.cfg = &config.Config{Main: config.Main{WorkerProcesses: before}}
	built := n.startReload()
	during := runtime.GOMAXPROCS(0)
	if err := n.applyReload(<-built, false); !errors.Is(err, h.loadErr) {
		t.Errorf("accept: %v", err)
	}
	if after := runtime.GOMAXPROCS(0); during != before+1 || after != before {
		t.Errorf("%d processors before, %d meanwhile, %d after", before, during, after)
	}
}

func TestProfileOnlyOnLoopback(t *testing.T) {
	t.Parallel()
	for _, address := range []string{"0.0.0.0:0", "[::]:0", "192.0.2.1:0", "localhost:0", ":0", "x"} {
		if s, err := serveProfile(address); err == nil {
			t.Errorf("%s was accepted", address)
			s.Close()
		}
	}
	s, err := serveProfile("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

func TestFindAccount(t *testing.T) {
	t.Parallel()
	at := config.Pos{File: "f", Line: 1}
	tests := []struct {
		user, group string
		err         string
	}{
		{"root", "root", ""},
		{"nobody", "nobody", ""}, // has no group of its name on Debian
		{"root", "no such group", `getgrnam("no such group") failed in f:1`},
		{"no such user", "no such user", `getpwnam("no such user") failed in f:1`},
	}
	for _, tt := range tests {
		cfg := &config.Config{Main: config.Main{User: tt.user, Group: tt.group, UserPos: at}}
		a, err := findAccount(cfg)
		if errText(err) != tt.err {
			t.Errorf("%s %s: %v, want %s", tt.user, tt.group, err, tt.err)
		}
		if err == nil && (a.name != tt.user || !slices.Contains(a.groups, a.gid)) {
			t.Errorf("%s %s: %+v", tt.user, tt.group, a)
		}
	}
	if a, err := findAccount(&config.Config{}); a != nil || err != nil {
		t.Errorf("no user: %v, %v", a, err)
	}
}

// The privileged process raises the serving process's descriptor limit.
func TestRaiseFileLimit(t *testing.T) {
	t.Parallel()
	sleeper := exec.Command("sleep", "60")
	if err := sleeper.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		sleeper.Process.Kill() //nolint:errcheck // it cannot have ended
		sleeper.Wait()         //nolint:errcheck // it was killed
	})
	limits := func() (soft, hard int64) {
		t.Helper()
		for line := range strings.Lines(readTestFile(t, fmt.Sprintf("/proc/%d/limits", sleeper.Process.Pid))) {
			if rest, ok := strings.CutPrefix(line, "Max open files"); ok {
				if _, err := fmt.Sscan(rest, &soft, &hard); err != nil {
					t.Fatal(err)
				}
			}
		}
		return soft, hard
	}
	soft, hard := limits()
	if err := raiseFileLimit(sleeper.Process.Pid, hard/2); err != nil {
		t.Fatal(err)
	}
	if s, h := limits(); s != soft || h != hard {
		t.Errorf("a lower limit: %d and %d, were %d and %d", s, h, soft, hard)
	}
	program.SkipIfDenied(t, "raise the limit of open files", raiseFileLimit(sleeper.Process.Pid, hard+1))
	if s, h := limits(); s != soft || h != hard+1 {
		t.Errorf("a higher limit: %d and %d, were %d and %d", s, h, soft, hard)
	}
}
