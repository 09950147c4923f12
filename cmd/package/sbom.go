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
func (r *releaseBuilder) stageLicenses() error {
	info, err := buildinfo.ReadFile(r.hostBinaryPath)
	if err != nil {
		return err
	}
	root, err := commandOutput("go", "env", "GOROOT")
	if err != nil {
		return err
	}
	download := []string{"mod", "download", "-json"} // the modules are already cached; this only prints their directories
	for _, library := range info.Deps {
		download = append(download, library.Path+"@"+library.Version)
	}
	libraries, err := commandOutput("go", download...)
	if err != nil {
		return err
	}
	text := "weir is licensed under the Apache License, Version 2.0. On Debian, see /usr/share/common-licenses/Apache-2.0.\n" +
		"Source: https://github.com/weir-lb/weir\n\nThe binary includes the following libraries.\n"
	library := struct{ Path, Version, Dir string }{"Go", info.GoVersion, root}
	for list := json.NewDecoder(strings.NewReader(libraries)); err == nil; err = list.Decode(&library) {
		files, err := filepath.Glob(filepath.Join(library.Dir, "LICEN[SC]E*"))
		if err != nil || len(files) == 0 {
			return fmt.Errorf("module %s has no license file in %s", library.Path, library.Dir)
		}
		notices, err := filepath.Glob(filepath.Join(library.Dir, "NOTICE*")) // the Apache License requires redistributing NOTICE files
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
	return os.WriteFile(filepath.Join(r.stagingDir, "copyright"), []byte(text), 0o644)
}

// writeSBOM writes a CycloneDX SBOM for a binary.
func (r *releaseBuilder) writeSBOM(binary string) error {
	return runCommand(exec.Command("go", "run", r.cyclonedxModule, "bin", "-json", "-noserial",
		"-notimestamp", "-version", r.version, "-output", binary+".cdx.json", binary))
}

// checksumsFile lists the SHA-256 of each artifact, in the format of sha256sum.
const checksumsFile = "SHA256SUMS"

// writeChecksums writes checksumsFile for the files in dir.
func writeChecksums(dir string) error {
	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	var sums string
	for _, file := range files {
		if file.Name() == checksumsFile || file.IsDir() {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, file.Name()))
		if err != nil {
			return err
		}
		sums += fmt.Sprintf("%x  %s\n", sha256.Sum256(text), file.Name())
	}
	return os.WriteFile(filepath.Join(dir, checksumsFile), []byte(sums), 0o644)
}
