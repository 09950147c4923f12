package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-lb/weir/internal/host"
)

// A power loss cannot be simulated here. This checks that the file is written in full and no temporary file remains.
func TestWriteFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	name := filepath.Join(dir, "secret")
	for _, text := range []string{"first", "", "another"} {
		if err := WriteFile(host.Host{}, name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := os.ReadFile(name)
		if err != nil || string(got) != text {
			t.Errorf("%q is read as %q, %v", text, got, err)
		}
	}
	info, err := os.Stat(name)
	if err != nil || info.Mode() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	if err := WriteFile(host.Host{}, filepath.Join(dir, "none", "file"), nil, 0o600); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing directory: got %v, want ErrNotExist", err)
	}
	if err := os.Mkdir(filepath.Join(dir, "folder"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := WriteFile(host.Host{}, filepath.Join(dir, "folder"), nil, 0o600); err == nil {
		t.Error("WriteFile replaced a directory")
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 2 {
		t.Errorf("left behind: %v, %v", entries, err)
	}
}

func TestDirectoryOperations(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	deep := filepath.Join(dir, "a", "b", "c")
	for range 2 { // the directory may already exist
		if err := MkdirAll(host.Host{}, deep, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if info, err := os.Stat(deep); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("%v, %v", info, err)
	}
	moved := filepath.Join(dir, "a", "moved")
	if err := Rename(host.Host{}, deep, moved); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(deep); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the directory still exists: %v", err)
	}
	if err := Rename(host.Host{}, deep, moved); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Rename of a missing path = %v, want ErrNotExist", err)
	}
	if err := SyncDir(host.Host{}, deep); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("SyncDir of a missing path = %v, want ErrNotExist", err)
	}
	file := filepath.Join(dir, "file")
	if err := WriteFile(host.Host{}, file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{file, filepath.Join(file, "below")} {
		if err := MkdirAll(host.Host{}, name, 0o700); err == nil {
			t.Errorf("MkdirAll(%s) succeeded, want an error", name)
		}
	}
}
