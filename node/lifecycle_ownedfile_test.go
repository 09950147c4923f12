package node

import (
	"net"
	"path/filepath"
	"testing"
	"time"
)

// A socket that another process created in place of ours is not removed, even if it reuses the inode number.
func TestReplacedFileIsNotRemoved(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "s")
	made := ownedFile{}
	for range 20 {
		l, err := net.Listen("unix", path)
		if err != nil {
			t.Fatal(err)
		}
		if made.isUnchanged() {
			t.Fatal("another one is taken for it")
		}
		if made, err = statOwnedFile(path); err != nil || !made.isUnchanged() {
			t.Fatalf("it is not there: %v", err)
		}
		l.Close()
		<-time.After(5 * time.Millisecond) // file timestamps are this coarse
	}
}
