package static

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/config"
)

// if_not_owner rejects a link whose target has a different owner.
func TestSymlinkOwnerMismatch(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	own := filepath.Join(dir, "own")
	other := filepath.Join(dir, "other")
	if err := os.WriteFile(own, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	target := own
	if os.Getuid() != 0 {
		target = "/etc/passwd" // owned by root
	}
	if err := os.Symlink(target, other); err != nil {
		t.Fatal(err)
	}
	if os.Getuid() == 0 {
		if err := os.Lchown(other, 65534, 65534); err != nil {
			t.Fatal(err)
		}
	}
	o, err := NewFileOpener(&config.Settings{Symlinks: config.SymlinkPolicy{Rule: config.SymlinksIfSameOwner}}, nil, variables())
	if err != nil {
		t.Fatal(err)
	}
	r, _, _ := newRequest(t, "GET /")
	if _, err := o.Stat(r, []byte(other)); !errors.Is(err, syscall.ELOOP) {
		t.Errorf("a link with another owner: got %v, want ELOOP", err)
	}
	if mode, err := o.Stat(r, []byte(own)); err != nil || !mode.IsRegular() {
		t.Errorf("the file itself: %v", err)
	}
	if mode, err := o.Stat(r, []byte("/")); err != nil || !mode.IsDir() {
		t.Errorf("the root directory: %v", err)
	}
}
