package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestRemoveOtherVersions checks that only the artifacts of other versions are removed.
func TestRemoveOtherVersions(t *testing.T) {
	t.Parallel()
	r := releaseBuilder{outDir: t.TempDir(), version: "0.2.0~5"}
	files := []string{
		"mine.txt", "weir", "weir-mine.conf", "weir-0.2.0~5-1.x86_64.rpm",
		"weir_0.2.0~4_amd64", "weir_0.2.0~4_amd64.deb", "weir_0.2.0~5_amd64.deb",
	}
	for _, name := range files {
		if err := os.WriteFile(filepath.Join(r.outDir, name), nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if err := r.removeStaleArtifacts(); err != nil {
		t.Fatal(err)
	}
	left, err := os.ReadDir(r.outDir)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, file := range left {
		names = append(names, file.Name())
	}
	if got, want := strings.Join(names, " "), "mine.txt weir weir-0.2.0~5-1.x86_64.rpm weir-mine.conf weir_0.2.0~5_amd64.deb"; got != want {
		t.Errorf("remaining files: got %s, want %s", got, want)
	}
}
