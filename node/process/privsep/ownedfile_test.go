package privsep

import (
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// A socket that another process created in place of ours is not removed, even if it reuses the inode number.
func TestReplacedFileIsNotRemoved(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "s")
	made := CreatedFile{}
	for range 20 {
		l, err := net.Listen("unix", path)
		if err != nil {
			t.Fatal(err)
		}
		if made.isUnchanged() {
			t.Fatal("the new socket is mistaken for the previous one")
		}
		// File timestamps are coarse, and a real replacement comes later.
		if err := os.Chtimes(path, time.Time{}, time.Now().Add(-time.Second)); err != nil {
			t.Fatal(err)
		}
		made, err = statCreatedFile(path)
		if err != nil || !made.isUnchanged() {
			t.Fatalf("the socket is not recognized: %v", err)
		}
		l.Close()
	}
}
