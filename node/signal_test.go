package node

import (
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/node/process/pidfile"
)

func TestSendSignal(t *testing.T) {
	t.Parallel()
	got := make(chan os.Signal, 1)
	signal.Notify(got, syscall.SIGUSR1)
	defer signal.Stop(got)
	name := filepath.Join(t.TempDir(), "weir.pid")
	if err := pidfile.Write(name, os.Getpid()); err != nil {
		t.Fatal(err)
	}
	if err := new(Options).sendSignal(name, syscall.SIGUSR1); err != nil {
		t.Fatal(err)
	}
	select {
	case <-got:
	case <-time.After(testTimeout):
		t.Error("the signal did not arrive")
	}
	const unusedPID = 1<<22 + 1 // above the kernel's largest pid
	if err := pidfile.Write(name, unusedPID); err != nil {
		t.Fatal(err)
	}
	want := "kill(" + strconv.Itoa(unusedPID) + ", 1) failed (3: No such process)"
	if err := new(Options).sendSignal(name, syscall.SIGHUP); err == nil || err.Error() != want {
		t.Errorf("%v, want %s", err, want)
	}
}
