package host

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
	"testing"
)

// failingDisk fails one kind of operation.
type failingDisk struct {
	Machine
	op DiskOp
}

func (d *failingDisk) AccessDisk(op DiskOp, _ string) error {
	if op == d.op {
		return syscall.EIO
	}
	return nil
}

func TestFileOperationsFailWithTheirKind(t *testing.T) {
	t.Parallel()
	disk := &failingDisk{op: DiskRead}
	h := Simulated(disk)
	dir := t.TempDir()
	f, err := h.CreateTemp(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	name := f.Name()
	errorOf := func(_ any, err error) error { return err }
	check := func(results ...error) {
		t.Helper()
		for i, err := range results {
			if pathErr, ok := errors.AsType[*fs.PathError](err); !ok || pathErr.Err != syscall.EIO {
				t.Errorf("operation %d: got %v, want a PathError with EIO", i, err)
			}
		}
	}
	check(errorOf(h.Open(name)), errorOf(h.ReadFile(name)), errorOf(h.ReadDir(dir)), errorOf(h.Stat(name)), errorOf(h.Lstat(name)))
	disk.op = DiskWrite
	check(errorOf(h.OpenFile(name, os.O_CREATE, 0)), errorOf(h.CreateTemp(dir, "")), h.WriteFile(name, nil, 0), h.Mkdir(name, 0))
	check(errorOf(f.Write(nil)), errorOf(f.WriteAt(nil, 0)), f.Sync(), h.AccessDisk(DiskWrite, name))
	disk.op = DiskChange
	check(errorOf(h.OpenFile(name, os.O_WRONLY, 0)), f.Truncate(0), h.Rename(name, name), h.Remove(name), h.RemoveAll(name))
}
