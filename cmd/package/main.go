// Command package builds the release artifacts: binaries, Debian and RPM packages, container images, SBOMs and
// checksums. `make packages` runs it from the repository root.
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

// release describes the release being built.
type release struct {
	out        string // output directory
	stage      string // staging directory for package contents
	version    string
	commitTime time.Time // modification time of all packaged files
	binary     string    // native binary, run for its version and help

	// External tools, as arguments to `go run`.
	nfpm, md2man, cyclonedx string
}

func main() {
	var r release
	var archs, kinds string
	flag.StringVar(&r.out, "out", "bin/packages", "folder to write to")
	flag.StringVar(&archs, "arch", "amd64,arm64", "architectures")
	flag.StringVar(&kinds, "kind", "program,deb,rpm,image", "what to make; files is those of the image")
	flag.StringVar(&r.version, "version", "", "version in place of that of the commit")
	flag.StringVar(&r.binary, "program", "", "program for this machine, in place of a new build")
	flag.StringVar(&r.nfpm, "nfpm", "", "module of nfpm, with its version")
	flag.StringVar(&r.md2man, "md2man", "", "module of go-md2man, with its version")
	flag.StringVar(&r.cyclonedx, "cyclonedx", "", "module of cyclonedx-gomod, with its version")
	flag.Parse()
	if err := r.make(strings.Split(archs, ","), strings.Split(kinds, ",")); err != nil {
		fmt.Fprintf(os.Stderr, "package: %s\n", err)
		os.Exit(1)
	}
}

func (r *release) make(archs, kinds []string) (err error) {
	if err := os.MkdirAll(r.out, 0o755); err != nil {
		return err
	}
	if r.stage, err = os.MkdirTemp("", "weir-packages"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.stage)) }()
	if err := errors.Join(r.prepare(), r.removeOtherVersions()); err != nil {
		return err
	}
	if slices.Contains(kinds, "deb") || slices.Contains(kinds, "rpm") {
		if err := r.stageDocs(); err != nil {
			return err
		}
	}
	for _, arch := range archs {
		binary := r.binary
		if arch != runtime.GOARCH {
			binary = filepath.Join(r.stage, "program-"+arch)
			if err := build(binary, arch, "./cmd/weir"); err != nil {
				return err
			}
		}
		for _, kind := range kinds {
			if err := r.makeKind(kind, binary, arch); err != nil {
				return err
			}
		}
	}
	return r.writeChecksums()
}

func (r *release) makeKind(kind, binary, arch string) error {
	switch kind {
	case "program":
		path := filepath.Join(r.out, "weir_"+r.version+"_"+arch)
		if err := copyFile(binary, path, 0o755); err != nil {
			return err
		}
		return r.writeSBOM(path)
	case "deb", "rpm":
		return r.buildPackage(kind, binary, arch)
	case "image":
		return r.writeImage(binary, arch)
	case "files":
		files, err := r.imageFiles(binary, arch)
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(r.out, "files.tar"), files, 0o644)
	}
	return fmt.Errorf("%q is nothing that is made here", kind)
}

// prepare builds the native binary and determines the version, commit time and license text.
func (r *release) prepare() (err error) {
	if r.binary == "" {
		r.binary = filepath.Join(r.stage, "program")
		if err := build(r.binary, runtime.GOARCH, "./cmd/weir"); err != nil {
			return err
		}
	}
	if r.version == "" {
		line, err := output(r.binary, "version")
		if err != nil {
			return err
		}
		_, name, _ := strings.Cut(line, "weir/")
		name, _, _ = strings.Cut(name, " ")
		if r.version, err = commitVersion(name); err != nil {
			return err
		}
	}
	if timestamp, err := output("git", "log", "-1", "--format=%ct"); err == nil { // fails outside a git checkout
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

// artifactName matches the file names of release artifacts.
var artifactName = regexp.MustCompile(`^weir[_-][0-9]`)

// removeOtherVersions removes stale artifacts, so that weir_*.deb matches only the current version.
func (r *release) removeOtherVersions() error {
	files, err := os.ReadDir(r.out)
	errs := []error{err}
	for _, file := range files {
		if name := file.Name(); artifactName.MatchString(name) && !strings.Contains(name, r.version) && !file.IsDir() {
			errs = append(errs, os.Remove(filepath.Join(r.out, name)))
		}
	}
	return errors.Join(errs...)
}

// build compiles a binary for arch. It disables cgo so that the binary runs on any Linux.
func build(path, arch, source string) error {
	// Stamp the commit regardless of GOFLAGS, unless git cannot read the checkout.
	vcs := fmt.Sprint("-buildvcs=", exec.Command("git", "rev-parse", "HEAD").Run() == nil)
	cmd := exec.Command("go", "build", vcs, "-trimpath", "-ldflags=-s", "-tags=timetzdata", "-o", path, source)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS=linux", "GOARCH="+arch)
	return run(cmd)
}

// buildPackage builds a deb or rpm package for arch.
func (r *release) buildPackage(kind, binary, arch string) error {
	cmd := exec.Command("go", "run", r.nfpm, "package", "--config", "cmd/package/linux/nfpm.yaml", "--packager", kind, "--target", r.out)
	cmd.Env = append(os.Environ(), "ARCH="+arch, "VERSION="+r.version, "PROGRAM="+binary,
		"STAGE="+r.stage, fmt.Sprint("SOURCE_DATE_EPOCH=", r.commitTime.Unix()))
	return run(cmd)
}

func copyFile(from, to string, mode os.FileMode) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, text, mode)
}

// run runs a command and includes its output in the error if it fails.
func run(cmd *exec.Cmd) error {
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", strings.Join(cmd.Args, " "), err, out)
	}
	return nil
}

// output returns a command's standard output with surrounding white space trimmed.
func output(name string, args ...string) (string, error) {
	text, err := exec.Command(name, args...).Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", name, strings.Join(args, " "), err)
	}
	return strings.TrimSpace(string(text)), nil
}
