package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// The binary is static, so one suite serves all releases of Debian and Ubuntu.
const (
	aptSuite     = "stable"
	aptSuiteDir  = "dists/" + aptSuite
	aptComponent = "main"
)

// writeAptRepository writes an unsigned apt repository with the given packages to dir.
func writeAptRepository(dir string, debs, archs []string) error {
	if err := copyInto(filepath.Join(dir, "pool", aptComponent, "w", "weir"), debs); err != nil {
		return err
	}
	for _, arch := range archs {
		index, err := aptFTPArchive(dir, "--arch", arch, "packages", "pool")
		if err != nil {
			return err
		}
		compressed, err := gzipBytes(index)
		if err != nil {
			return err
		}
		path := filepath.Join(dir, aptSuiteDir, aptComponent, "binary-"+arch, "Packages")
		err = errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, index, 0o644), os.WriteFile(path+".gz", compressed, 0o644))
		if err != nil {
			return err
		}
	}
	var args []string
	for _, field := range []string{
		"Origin=weir", "Label=weir", "Suite=" + aptSuite, "Codename=" + aptSuite, "Components=" + aptComponent,
		"Architectures=" + strings.Join(archs, " "),
	} {
		args = append(args, "-o", "APT::FTPArchive::Release::"+field)
	}
	release, err := aptFTPArchive(dir, append(args, "release", aptSuiteDir)...)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, aptSuiteDir, "Release"), release, 0o644)
}

// aptFTPArchive runs apt-ftparchive in dir, to which the paths in its output are relative.
func aptFTPArchive(dir string, args ...string) ([]byte, error) {
	cmd := exec.Command("apt-ftparchive", args...)
	cmd.Dir = dir
	return captureOutput(cmd)
}

// writeYumRepository writes an unsigned yum repository with the given packages, of any architecture, to dir.
func writeYumRepository(dir string, rpms []string) error {
	if err := copyInto(dir, rpms); err != nil {
		return err
	}
	// Newer versions default to Zstandard, which older clients cannot read.
	return runCommand(exec.Command("createrepo_c", "--no-database", "--general-compress-type=gz", dir))
}

// copyInto creates dir and copies files into it.
func copyInto(dir string, files []string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, file := range files {
		if err := copyFile(file, filepath.Join(dir, filepath.Base(file)), 0o644); err != nil {
			return err
		}
	}
	return nil
}
