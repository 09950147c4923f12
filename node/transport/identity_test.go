package transport

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/testing/disktest"
)

// currentOwner leaves file ownership unchanged.
var currentOwner = FileOwner{UID: -1, GID: -1}

// TestIdentity checks that a node keeps its identity across starts and counts them.
func TestIdentity(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var first *Identity
	for boot := uint64(1); boot <= 3; boot++ {
		i, err := OpenIdentity(host.Host{}, dir, currentOwner, false)
		if err != nil {
			t.Fatal(err)
		}
		if first == nil {
			first = i
		}
		if i.ID != first.ID || !i.PrivateKey.Equal(first.PrivateKey) || i.BootCount != boot || (i.RunID == first.RunID) != (boot == 1) {
			t.Errorf("%+v", i)
		}
		if _, err := OpenIdentity(host.Host{}, dir, currentOwner, false); err == nil || !strings.Contains(err.Error(), "in use by another process") {
			t.Error(err)
		}
		if err := i.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if info, err := os.Stat(filepath.Join(dir, identityFile)); err != nil || info.Mode() != 0o600 {
		t.Errorf("%v, %v", info.Mode(), err)
	}
}

// TestIdentityOnFullDisk checks that an existing node starts on a full disk and persists its boot counter later, while
// a new node fails to start.
func TestIdentityOnFullDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var disk disktest.Disk
	disk.Fail(syscall.ENOSPC)
	if _, err := OpenIdentity(disk.Host(), dir, currentOwner, false); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a new node: %v", err)
	}
	for _, fault := range []error{nil, syscall.ENOSPC, syscall.ENOSPC} {
		disk.Fail(fault)
		i, err := OpenIdentity(disk.Host(), dir, currentOwner, false)
		if err != nil {
			t.Fatal(err)
		}
		if err := i.PersistBootCount(); !errors.Is(err, fault) {
			t.Error(err)
		}
		if err := i.Close(); err != nil {
			t.Fatal(err)
		}
	}
	i, err := OpenIdentity(disk.Host(), dir, currentOwner, false)
	if err != nil {
		t.Fatal(err)
	}
	disk.Fail(nil)
	if err := errors.Join(i.PersistBootCount(), i.PersistBootCount(), i.Close()); err != nil {
		t.Error(err)
	}
	if j, err := ReadIdentity(dir); err != nil || i.BootCount != 2 || j.BootCount != 2 {
		t.Errorf("start %d, on disk %+v, %v", i.BootCount, j, err)
	}
}

// TestIdentityIgnoresPlantedLinks checks that links created by the directory's owner cannot redirect a privileged start
// to other files.
func TestIdentityIgnoresPlantedLinks(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	other := filepath.Join(dir, "other")
	if err := os.WriteFile(other, []byte("kept"), 0o600); err != nil {
		t.Fatal(err)
	}
	lock := filepath.Join(dir, lockFile)
	if err := os.Symlink(other, lock); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenIdentity(host.Host{}, dir, currentOwner, false); !errors.Is(err, syscall.ELOOP) {
		t.Errorf("a symlinked lock file: got %v, want ELOOP", err)
	}
}

// TestCorruptIdentity checks that an unreadable identity file never silently yields a new identity.
func TestCorruptIdentity(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"", "{", "{}", `{"id":"00112233445566778899AABBCCDDEEFF","key":"AAAA","boot":1}`} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, identityFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := OpenIdentity(host.Host{}, dir, currentOwner, false); err == nil || !strings.Contains(err.Error(), "is corrupt") {
			t.Errorf("%s: %v", text, err)
		}
	}
	if _, err := OpenIdentity(host.Host{}, filepath.Join(t.TempDir(), "none"), currentOwner, false); err == nil {
		t.Error("no error for a missing directory")
	}
}

// TestIdentityOfOtherVersions checks that fields added by a newer version are ignored, and that a file with a higher
// format version is left unchanged.
func TestIdentityOfOtherVersions(t *testing.T) {
	t.Parallel()
	const fields = `"id":"00112233445566778899aabbccddeeff","key":"AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=","boot":3`
	for text, newer := range map[string]bool{`{` + fields + `}`: false, `{"more":1,` + fields + `}`: false, `{"version":2,` + fields + `}`: true} {
		dir := t.TempDir()
		file := filepath.Join(dir, identityFile)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		i, err := OpenIdentity(host.Host{}, dir, currentOwner, false)
		if newer != errors.Is(err, durable.ErrNewerFormat) || (!newer && (err != nil || i.BootCount != 4)) {
			t.Errorf("%s: %+v, %v", text, i, err)
		}
		if err == nil {
			err = i.Close()
		}
		if left, _ := os.ReadFile(file); newer && string(left) != text {
			t.Errorf("%s has become %s, %v", text, left, err)
		}
	}
}

// TestSecret checks that the output of keygen parses and that other input is rejected.
func TestSecret(t *testing.T) {
	t.Parallel()
	s := NewSecret()
	again, err := ParseSecret(s.Format())
	if err != nil || *again != *s {
		t.Errorf("%v", err)
	}
	if bytes.Equal(s.GossipKey(), s.caKey().Seed()) || bytes.Equal(s.GossipKey(), NewSecret().GossipKey()) || len(s.GossipKey()) != 32 {
		t.Error("keys are the same")
	}
	for _, c := range []struct{ text, wantErr string }{
		{"", "must have 64 hexadecimal digits, got 0"},
		{strings.Repeat("0", 63), "got 63"},
		{strings.Repeat("g", 64), "only hexadecimal digits"},
	} {
		if _, err := ParseSecret([]byte(c.text)); err == nil || !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%q: %v", c.text, err)
		}
	}
	marked := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(marked, append([]byte("\uFEFF"), s.Format()...), 0o600); err != nil {
		t.Fatal(err)
	}
	if again, err := ReadSecret(marked); err != nil || !again.Equal(s) {
		t.Errorf("after a byte-order mark: %v", err)
	}
	if _, err := ReadSecret(filepath.Join(t.TempDir(), "s")); err == nil || !strings.Contains(err.Error(), "(2: No such file or directory)") {
		t.Error(err)
	}
}
