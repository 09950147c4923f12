package store

import (
	"os"
	"testing"
)

// TestFilesFromNewerVersion checks that after a downgrade, files in a newer format are not treated as corrupt and
// unparsable purge rules still apply.
func TestFilesFromNewerVersion(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	start := func() *Zone {
		z, _ := newHookedZone(t, dir)
		return z
	}
	served := func(z *Zone, text string) bool {
		e := get(z, text)
		if e != nil {
			e.Release()
		}
		return e != nil
	}
	z := start()
	put(t, z, "/a", []byte("a"))
	put(t, z, "/b", []byte("b"))
	file := z.filePath(KeyOf([]byte("/a")))
	z.Close()

	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	content[8] = formatVersion + 1
	if err := os.WriteFile(file, content, 0o600); err != nil {
		t.Fatal(err)
	}
	z = start()
	if served(z, "/a") || !served(z, "/b") {
		t.Error("the file of a newer version is served, or the current one is not")
	}
	if _, err := os.Stat(file); err != nil {
		t.Errorf("the file of a newer version was removed: %v", err)
	}
	put(t, z, "/a", []byte("new"))
	if !served(z, "/a") {
		t.Error("the old file prevents storing a new response")
	}
	logger := z.purgeLogPath()
	z.Close()

	if err := os.WriteFile(logger, []byte("v2 tag=news.\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	z = start()
	defer z.Close()
	if served(z, "/a") || served(z, "/b") {
		t.Error("an entry that a newer version may have purged is served")
	}
	put(t, z, "/c", []byte("c"))
	if !served(z, "/c") {
		t.Error("an entry stored afterwards is not served")
	}
}
