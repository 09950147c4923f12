// Command package builds the release artifacts: binaries, archives, Debian and RPM packages, container images, SBOMs and
// checksums. With -dist, it then assembles and signs what a release publishes, including apt and yum repositories.
// `make packages` and `make dist` run it from the repository root.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

// releaseBuilder describes the release being built.
type releaseBuilder struct {
	outDir         string
	stagingDir     string // directory in which the files to package are collected
	version        string
	startTime      time.Time
	commitTime     time.Time // modification time of all packaged files
	hostBinaryPath string    // weir binary for this machine, which is run to get the version and help text

	// External tools, as arguments to `go run`.
	nfpmModule, md2manModule, cyclonedxModule string
}

func main() {
	r := releaseBuilder{startTime: time.Now()}
	var archs, kinds string
	var dist distribution
	var reuse bool
	flag.StringVar(&r.outDir, "out", "bin/packages", "output directory")
	flag.StringVar(&archs, "arch", "amd64,arm64", "comma-separated target architectures")
	flag.StringVar(&kinds, "kind", "program,archive,deb,rpm,image",
		"comma-separated artifacts to build: program, archive, deb, rpm, image, or files (the image's root file system)")
	flag.StringVar(&r.version, "version", "", "version to use instead of the one derived from git")
	flag.StringVar(&r.hostBinaryPath, "program", "", "existing native binary to package instead of building one")
	flag.StringVar(&r.nfpmModule, "nfpm", "", "nfpm as module@version")
	flag.StringVar(&r.md2manModule, "md2man", "", "go-md2man as module@version")
	flag.StringVar(&r.cyclonedxModule, "cyclonedx", "", "cyclonedx-gomod as module@version")
	flag.StringVar(&dist.dir, "dist", "", "directory in which to assemble what a release publishes")
	flag.StringVar(&dist.signer.key, "key", "", "with -dist: sign with this key of gpg's keyring")
	flag.BoolVar(&reuse, "reuse", false, "with -dist and -version: build nothing, and use the artifacts in the output directory")
	flag.Parse()
	dist.archs = strings.Split(archs, ",")
	if dist.dir != "" {
		exitOnError(dist.checkPrerequisites()) // before the build, which takes minutes
	}
	if !reuse {
		exitOnError(r.buildAll(dist.archs, strings.Split(kinds, ",")))
	}
	if dist.dir != "" {
		exitOnError(dist.assemble(&r))
	}
}

func exitOnError(err error) {
	if err != nil {
		fmt.Fprintf(os.Stderr, "package: %s\n", err)
		os.Exit(1)
	}
}

func (r *releaseBuilder) buildAll(archs, kinds []string) (err error) {
	if err := os.MkdirAll(r.outDir, 0o755); err != nil {
		return err
	}
	r.stagingDir, err = os.MkdirTemp("", "weir-packages")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.stagingDir)) }()
	if err := errors.Join(r.prepareHostBinaryAndVersion(), r.removeStaleArtifacts()); err != nil {
		return err
	}
	if slices.Contains(kinds, "deb") || slices.Contains(kinds, "rpm") || slices.Contains(kinds, "archive") {
		r.printProgress("generating man pages and shell completions")
		if err := r.stageDocs(); err != nil {
			return err
		}
	}
	for _, arch := range archs {
		binary := r.hostBinaryPath
		if arch != runtime.GOARCH {
			binary = filepath.Join(r.stagingDir, "program-"+arch)
			r.printProgress("compiling weir for %s", arch)
			if err := compileBinary(binary, arch, "./cmd/weir"); err != nil {
				return err
			}
		}
		for _, kind := range kinds {
			r.printProgress("packaging %s for %s", kind, arch)
			if err := r.buildArtifact(kind, binary, arch); err != nil {
				return err
			}
		}
	}
	r.printProgress("writing checksums to %s", r.outDir)
	return writeChecksums(r.outDir)
}

// printProgress prints the step that is about to start, with the elapsed time.
func (r *releaseBuilder) printProgress(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "[%3.0fs] %s\n", time.Since(r.startTime).Seconds(), fmt.Sprintf(format, args...))
}

func (r *releaseBuilder) buildArtifact(kind, binary, arch string) error {
	switch kind {
	case "program":
		path := filepath.Join(r.outDir, "weir_"+r.version+"_"+arch)
		if err := copyFile(binary, path, 0o755); err != nil {
			return err
		}
		r.printProgress("writing the SBOM for %s", arch)
		return r.writeSBOM(path)
	case "archive":
		return r.writeArchive(binary, arch)
	case "deb", "rpm":
		return r.buildPackage(kind, binary, arch)
	case "image":
		return r.writeImage(binary, arch)
	case "files":
		files, err := r.buildImageLayer(binary, arch)
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(r.outDir, "files.tar"), files, 0o644)
	}
	return fmt.Errorf("unknown artifact kind %q", kind)
}

// prepareHostBinaryAndVersion builds the native binary and determines the version, commit time and license text.
func (r *releaseBuilder) prepareHostBinaryAndVersion() (err error) {
	if r.hostBinaryPath == "" {
		r.hostBinaryPath = filepath.Join(r.stagingDir, "program")
		r.printProgress("compiling weir for %s", runtime.GOARCH)
		if err := compileBinary(r.hostBinaryPath, runtime.GOARCH, "./cmd/weir"); err != nil {
			return err
		}
	}
	if r.version == "" {
		line, err := commandOutput(r.hostBinaryPath, "version")
		if err != nil {
			return err
		}
		_, name, _ := strings.Cut(line, "weir/")
		name, _, _ = strings.Cut(name, " ")
		r.version, err = versionOfCheckout(name)
		if err != nil {
			return err
		}
	}
	if timestamp, err := commandOutput("git", "log", "-1", "--format=%ct"); err == nil { // git log fails outside a checkout; the error is ignored
		seconds, err := strconv.ParseInt(timestamp, 10, 64)
		if err != nil {
			return err
		}
		r.commitTime = time.Unix(seconds, 0).UTC()
	} else {
		r.commitTime = time.Unix(0, 0).UTC()
	}
	return r.stageLicenses()
}

// artifactNamePattern matches the file names of release artifacts.
var artifactNamePattern = regexp.MustCompile(`^weir[_-][0-9]`)

// removeStaleArtifacts removes stale artifacts, so that weir_*.deb matches only the current version.
func (r *releaseBuilder) removeStaleArtifacts() error {
	files, err := os.ReadDir(r.outDir)
	errs := []error{err}
	for _, file := range files {
		if name := file.Name(); artifactNamePattern.MatchString(name) && !strings.Contains(name, r.version) && !file.IsDir() {
			errs = append(errs, os.Remove(filepath.Join(r.outDir, name)))
		}
	}
	return errors.Join(errs...)
}

// compileBinary compiles a binary for arch. It disables cgo so that the binary runs on any Linux.
func compileBinary(path, arch, source string) error {
	// Stamp the commit regardless of GOFLAGS, unless git cannot read the checkout.
	vcs := fmt.Sprint("-buildvcs=", exec.Command("git", "rev-parse", "HEAD").Run() == nil)
	cmd := exec.Command("go", "build", vcs, "-trimpath", "-ldflags=-s", "-tags=timetzdata", "-o", path, source)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS=linux", "GOARCH="+arch)
	return runCommand(cmd)
}

// buildPackage builds a deb or rpm package for arch.
func (r *releaseBuilder) buildPackage(kind, binary, arch string) error {
	cmd := exec.Command("go", "run", r.nfpmModule, "package", "--config", "cmd/package/linux/nfpm.yaml", "--packager", kind, "--target", r.outDir)
	cmd.Env = append(os.Environ(), "ARCH="+arch, "VERSION="+r.version, "PROGRAM="+binary,
		"STAGE="+r.stagingDir, fmt.Sprint("SOURCE_DATE_EPOCH=", r.commitTime.Unix()))
	return runCommand(cmd)
}

func copyFile(from, to string, mode os.FileMode) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, text, mode)
}

// runCommand runs a command and includes its output in the error if it fails.
func runCommand(cmd *exec.Cmd) error {
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", strings.Join(cmd.Args, " "), err, out)
	}
	return nil
}

// captureOutput returns a command's standard output. If the command fails, the error includes its standard error.
func captureOutput(cmd *exec.Cmd) ([]byte, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", strings.Join(cmd.Args, " "), err, strings.TrimSpace(stderr.String()))
	}
	return out, nil
}

// commandOutput returns a command's standard output with surrounding white space trimmed.
func commandOutput(name string, args ...string) (string, error) {
	text, err := captureOutput(exec.Command(name, args...))
	return strings.TrimSpace(string(text)), err
}
