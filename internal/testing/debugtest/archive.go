// Package debugtest reads the archives of "weir debug".
package debugtest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
)

// ReadArchive returns the files in an archive of "weir debug", with the profiles decompressed. The archive must be private.
func ReadArchive(t testing.TB, name string) map[string]string {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	info, err := os.Stat(name)
	must(err)
	if info.Mode() != 0o600 {
		t.Errorf("%s has mode %v", name, info.Mode())
	}
	data, err := os.ReadFile(name)
	must(err)
	unzipped, err := gzip.NewReader(bytes.NewReader(data))
	must(err)
	files := map[string]string{}
	for archive := tar.NewReader(unzipped); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		must(err)
		var file io.Reader = archive
		if strings.HasSuffix(header.Name, ".pprof") {
			file, err = gzip.NewReader(archive)
			must(err)
		}
		text, err := io.ReadAll(file)
		must(err)
		files[strings.TrimPrefix(header.Name, "weir-debug/")] = string(text)
	}
}
