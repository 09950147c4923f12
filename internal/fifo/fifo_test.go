package fifo

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

func newNamedPipe(t *testing.T) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(name, 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func mustOpen(t *testing.T, name string, flag int) *os.File {
	t.Helper()
	f, err := openFile(name, flag, 0, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

func TestPipeWithoutPeerTimesOut(t *testing.T) {
	t.Parallel()
	name := newNamedPipe(t)
	if _, err := openFile(name, os.O_WRONLY, 0, 20*time.Millisecond); !errors.Is(err, syscall.ETIMEDOUT) {
		t.Errorf("without a reader: %v", err)
	}
	f := mustOpen(t, name, os.O_RDONLY)
	if _, err := io.ReadAll(newReader(f, 20*time.Millisecond)); !errors.Is(err, syscall.ETIMEDOUT) {
		t.Errorf("without a writer: %v", err)
	}
	fmt.Fprint(mustOpen(t, name, os.O_WRONLY), "start")
	if _, err := io.ReadAll(newReader(f, 20*time.Millisecond)); !errors.Is(err, syscall.ETIMEDOUT) {
		t.Errorf("with a writer that never finishes: %v", err)
	}
}

func TestReaderWaitsForLateWriter(t *testing.T) {
	t.Parallel()
	for _, want := range []string{"secret", ""} {
		name := newNamedPipe(t)
		f := mustOpen(t, name, os.O_RDONLY)
		time.AfterFunc(20*time.Millisecond, func() { os.WriteFile(name, []byte(want), 0) })
		if got, err := io.ReadAll(newReader(f, time.Minute)); err != nil || string(got) != want {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
}

// A shell passes such a name for <(command).
func TestReadsPipeWhoseWriterHasExited(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	fmt.Fprint(w, "text")
	w.Close()
	f := mustOpen(t, fmt.Sprintf("/proc/self/fd/%d", r.Fd()), os.O_RDONLY)
	if got, err := io.ReadAll(newReader(f, time.Minute)); err != nil || string(got) != "text" {
		t.Errorf("got %q, %v", got, err)
	}
}
