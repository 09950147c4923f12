package history

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-lb/weir/internal/durable"
)

// version1File has one request and one event. Released binaries write such files.
const version1File = `weir statistics 1
d7b87e10 {"origin":{"id":"id1","name":"lb1"},"recorded":[{"start":1767268800,"end":1767268801}],` +
	`"totals":[{"protocol":"http","start":1767268800,"seconds":1,"counters":"IAE="}],` +
	`"events":[{"time":"2026-01-01T12:00:00Z","kind":"reload","text":"lb1: started"}]}
`

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// saveRun returns a file to which ten seconds were saved, one at a time.
func saveRun(t *testing.T) (f *File, text []byte) {
	t.Helper()
	f = &File{Dir: t.TempDir(), Archive: &Archive{}}
	must(t, f.Load())
	_, increments := recordRun(0, 10)
	for _, x := range increments {
		f.Archive.Merge(x)
		must(t, f.Save())
	}
	text, err := os.ReadFile(f.Path())
	must(t, err)
	return f, text
}

func TestLoadKeepsIntactLines(t *testing.T) {
	t.Parallel()
	_, text := saveRun(t)
	damaged := bytes.Clone(text)
	damaged[len(damaged)-20] ^= 1
	for _, tt := range []struct {
		name    string
		text    []byte
		want    string
		wantErr error
	}{
		{"intact", text, "[10 10 10 10] 10 events", nil},
		{"version 1", []byte(version1File), "[1 1 1 1] 1 events", nil},
		{"unfinished last line", text[:len(text)-20], "[9 9 9 9] 9 events", nil},
		{"flipped bit", damaged, "[9 9 9 9] 9 events", ErrCorrupt},
		{"damaged header", text[3:], "[10 10 10 10] 10 events", ErrCorrupt},
		{"zeros", make([]byte, 100), "[0 0 0 0] 0 events", ErrCorrupt},
		{"newer", bytes.Replace(text, []byte("statistics 1"), []byte("statistics 2"), 1), "[0 0 0 0] 0 events", durable.ErrNewerFormat},
	} {
		f := File{Dir: t.TempDir(), Archive: &Archive{}}
		must(t, os.WriteFile(f.Path(), tt.text, 0o600))
		err := f.Load()
		if got := archived(f.Archive, 10); got != tt.want || !errors.Is(err, tt.wantErr) {
			t.Errorf("%s: got %s, %v; want %s, %v", tt.name, got, err, tt.want, tt.wantErr)
		}
		kept := f.Path()
		if errors.Is(tt.wantErr, ErrCorrupt) {
			kept = filepath.Join(f.Dir, "quarantine", FileName)
		}
		if got, err := os.ReadFile(kept); err != nil || !bytes.Equal(got, tt.text) {
			t.Errorf("%s: %s does not have the original content: %v", tt.name, kept, err)
		}
	}
}

func TestSaveCatchesUpAfterFailure(t *testing.T) {
	t.Parallel()
	f, _ := saveRun(t)
	must(t, os.RemoveAll(f.Dir))
	_, increments := recordRun(10, 12)
	f.Archive.Merge(increments[0])
	if f.Save() == nil {
		t.Fatal("saved without a directory")
	}
	must(t, os.Mkdir(f.Dir, 0o700))
	f.Archive.Merge(increments[1])
	must(t, f.Save())
	leftover := filepath.Join(f.Dir, "."+FileName+".123")
	must(t, os.WriteFile(leftover, nil, 0o600))

	loaded := File{Dir: f.Dir, Archive: &Archive{}}
	must(t, loaded.Load())
	if got, want := archived(loaded.Archive, 12), "[12 12 12 12] 12 events"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if _, err := os.Stat(leftover); err == nil {
		t.Error("the temporary file of an interrupted rewrite remains")
	}
}

func TestFileSizeIsBounded(t *testing.T) {
	t.Parallel()
	f, _ := saveRun(t)
	x := f.Archive.All()[0]
	for range 1000 { // about 3 MB in all
		f.Archive.Merge(x)
		must(t, f.Save())
	}
	info, err := os.Stat(f.Path())
	must(t, err)
	if info.Size() > minCompactionBytes*11/10 {
		t.Errorf("the file has %d bytes", info.Size())
	}
}

// FuzzParseFile also gives the input a valid checksum, so that it reaches the archive.
func FuzzParseFile(f *testing.F) {
	f.Add([]byte(version1File))
	f.Add([]byte(version1File[len("weir statistics 1\n12345678 ") : len(version1File)-1]))
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, text := range [][]byte{data, fmt.Appendf(nil, "weir statistics 1\n%s %s\n", checksum(data), data)} {
			var a Archive
			list, _ := parseFile(text)
			for _, x := range list {
				a.Merge(x)
				a.Excerpt(x.Origin.ID, x.Recorded.End()-1)
			}
			a.Expire(noon)
			archived(&a, 10)
			saved, err := appendLines([]byte("weir statistics 1\n"), a.All())
			must(t, err)
			_, err = parseFile(saved)
			must(t, err)
		}
	})
}
