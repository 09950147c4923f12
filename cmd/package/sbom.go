package main

import (
	"crypto/sha256"
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// stageLicenses writes the copyright file with the licenses of weir and its dependencies, as those licenses require.
func (r *release) stageLicenses() error {
	info, err := buildinfo.ReadFile(r.binary)
	if err != nil {
		return err
	}
	root, err := output("go", "env", "GOROOT")
	if err != nil {
		return err
	}
	download := []string{"mod", "download", "-json"} // already cached; this prints their directories
	for _, library := range info.Deps {
		download = append(download, library.Path+"@"+library.Version)
	}
	libraries, err := output("go", download...)
	if err != nil {
		return err
	}
	text := "weir is under the Apache License, Version 2.0; on Debian it is /usr/share/common-licenses/Apache-2.0.\n" +
		"Source: https://github.com/weir-lb/weir\n\nIn the program are these libraries.\n"
	library := struct{ Path, Version, Dir string }{"Go", info.GoVersion, root}
	for list := json.NewDecoder(strings.NewReader(libraries)); err == nil; err = list.Decode(&library) {
		files, err := filepath.Glob(filepath.Join(library.Dir, "LICEN[SC]E*"))
		if err != nil || len(files) == 0 {
			return fmt.Errorf("%s has no licence in %s", library.Path, library.Dir)
		}
		notices, err := filepath.Glob(filepath.Join(library.Dir, "NOTICE*")) // the Apache License requires redistributing these
		if err != nil {
			return err
		}
		for _, file := range append(files, notices...) {
			license, err := os.ReadFile(file)
			if err != nil {
				return err
			}
			text += fmt.Sprintf("\n---- %s %s\n\n%s\n", library.Path, library.Version, strings.TrimSpace(string(license)))
		}
	}
	if !errors.Is(err, io.EOF) {
		return fmt.Errorf("go mod download: %w", err)
	}
	return os.WriteFile(filepath.Join(r.stage, "copyright"), []byte(text), 0o644)
}

// writeSBOM writes a CycloneDX SBOM for a binary.
func (r *release) writeSBOM(binary string) error {
	return run(exec.Command("go", "run", r.cyclonedx, "bin", "-json", "-noserial", "-notimestamp", "-version", r.version, "-output", binary+".cdx.json", binary))
}

// writeChecksums writes SHA256SUMS for all artifacts.
func (r *release) writeChecksums() error {
	files, err := os.ReadDir(r.out)
	if err != nil {
		return err
	}
	var sums string
	for _, file := range files {
		if file.Name() == "SHA256SUMS" || file.IsDir() {
			continue
		}
		text, err := os.ReadFile(filepath.Join(r.out, file.Name()))
		if err != nil {
			return err
		}
		sums += fmt.Sprintf("%x  %s\n", sha256.Sum256(text), file.Name())
	}
	return os.WriteFile(filepath.Join(r.out, "SHA256SUMS"), []byte(sums), 0o644)
}
