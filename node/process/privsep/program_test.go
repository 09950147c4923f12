package privsep

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/hook"
	"github.com/weir-lb/weir/internal/host"
)

// loadPrograms loads a configuration with directives in its main context.
func (k *testPrivsep) loadPrograms(t *testing.T, directives string) []*config.Program {
	t.Helper()
	k.configure(t, "} "+directives+" events {")
	cfg, err := k.LoadConfig(k.load)
	if err != nil {
		t.Fatal(err)
	}
	return cfg.Programs()
}

func TestPrivsepRunsOnlyConfiguredPrograms(t *testing.T) {
	t.Parallel()
	k := newTestPrivsep(t, "")
	programs := k.loadPrograms(t, `notify /bin/sh -c 'cat; echo "$WEIR_NOTIFY_A"; exit 3'; notify DIR/missing;`)
	in := hook.Input{Stdin: []byte("{}\n"), Env: []string{"WEIR_NOTIFY_A=b"}}
	if output, err := k.RunProgram(t.Context(), host.Host{}, programs[0], in); output != "{}\nb" || fmt.Sprint(err) != "exit status 3" {
		t.Errorf("got %q, %v", output, err)
	}
	if err := k.CheckProgram(host.Host{}, programs[1]); !strings.Contains(fmt.Sprint(err), "cannot find the program") {
		t.Errorf("a missing program: %v", err)
	}
	other := *programs[0]
	other.Args = []string{"-c", "true"}
	if _, err := k.RunProgram(t.Context(), host.Host{}, &other, in); fmt.Sprint(err) != errProgramNotConfigured.Error() {
		t.Errorf("other arguments: %v", err)
	}
	if _, _, err := k.call(privRequest{Op: opRunProgram, Load: 2, Item: 2}); !errors.Is(err, syscall.EINVAL) {
		t.Errorf("an item beyond the list: %v", err)
	}

	conn, err := k.requestProgram(opRunProgram, programs[0])
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	var result programResult
	err = errors.Join(json.NewEncoder(conn).Encode(hook.Input{Env: []string{"ENV=/a"}}), json.NewDecoder(conn).Decode(&result))
	if err != nil || !strings.Contains(result.Error, "invalid environment variable") {
		t.Errorf("another variable: %+v, %v", result, err)
	}
}

func TestPrivsepKillsCanceledProgram(t *testing.T) {
	t.Parallel()
	k := newTestPrivsep(t, "")
	if err := syscall.Mkfifo(k.path("fifo"), 0o600); err != nil {
		t.Fatal(err)
	}
	p := k.loadPrograms(t, `local_check /bin/sh -c "sleep 3600 >DIR/fifo" timeout=1h;`)[0]
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go k.RunProgram(ctx, host.Host{}, p, hook.Input{})
	fifo, err := os.Open(k.path("fifo")) // waits for the program to start
	if err != nil {
		t.Fatal(err)
	}
	defer fifo.Close()
	cancel()
	if _, err := io.ReadAll(fifo); err != nil { // waits for it to end
		t.Fatal(err)
	}
}
