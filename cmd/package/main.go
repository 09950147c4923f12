// Command package makes what is published: programs, packages for Debian and RPM systems, images, a list of parts and
// checksums. `make packages` runs it at the top of the checkout.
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

// release is what is being made.
type release struct {
	out     string // folder of what is published
	stage   string // folder of what goes into packages
	version string
	made    time.Time // of the commit; all packed files bear it
	program string    // for this machine; it tells of itself

	// Outside tools, as `go run` takes them.
	nfpm, markdown, parts string
}

func main() {
	var r release
	var archs, kinds string
	flag.StringVar(&r.out, "out", "bin/packages", "folder to write to")
	flag.StringVar(&archs, "arch", "amd64,arm64", "architectures")
	flag.StringVar(&kinds, "kind", "program,deb,rpm,image", "what to make; files is those of the image")
	flag.StringVar(&r.version, "version", "", "version in place of that of the commit")
	flag.StringVar(&r.program, "program", "", "program for this machine, in place of a new build")
	flag.StringVar(&r.nfpm, "nfpm", "", "module of nfpm, with its version")
	flag.StringVar(&r.markdown, "md2man", "", "module of go-md2man, with its version")
	flag.StringVar(&r.parts, "cyclonedx", "", "module of cyclonedx-gomod, with its version")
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
	if err := errors.Join(r.prepare(), r.clear()); err != nil {
		return err
	}
	if slices.Contains(kinds, "deb") || slices.Contains(kinds, "rpm") {
		if err := r.describe(); err != nil {
			return err
		}
	}
	for _, arch := range archs {
		program := r.program
		if arch != runtime.GOARCH {
			program = filepath.Join(r.stage, "program-"+arch)
			if err := build(program, arch, "./cmd/weir"); err != nil {
				return err
			}
		}
		for _, kind := range kinds {
			if err := r.makeKind(kind, program, arch); err != nil {
				return err
			}
		}
	}
	return r.sum()
}

func (r *release) makeKind(kind, program, arch string) error {
	switch kind {
	case "program":
		path := filepath.Join(r.out, "weir_"+r.version+"_"+arch)
		if err := copyFile(program, path, 0o755); err != nil {
			return err
		}
		return r.listParts(path)
	case "deb", "rpm":
		return r.pack(kind, program, arch)
	case "image":
		return r.image(program, arch)
	case "files":
		files, err := r.imageFiles(program, arch)
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(r.out, "files.tar"), files, 0o644)
	}
	return fmt.Errorf("%q is nothing that is made here", kind)
}

// prepare builds the program for this machine, and asks it who it is.
func (r *release) prepare() (err error) {
	if r.program == "" {
		r.program = filepath.Join(r.stage, "program")
		if err := build(r.program, runtime.GOARCH, "./cmd/weir"); err != nil {
			return err
		}
	}
	if r.version == "" {
		line, err := output(r.program, "version")
		if err != nil {
			return err
		}
		_, name, _ := strings.Cut(line, "weir/")
		name, _, _ = strings.Cut(name, " ")
		if r.version, err = commitVersion(name); err != nil {
			return err
		}
	}
	if made, err := output("git", "log", "-1", "--format=%ct"); err == nil { // no checkout has no time
		seconds, err := strconv.ParseInt(made, 10, 64)
		if err != nil {
			return err
		}
		r.made = time.Unix(seconds, 0).UTC()
	} else {
		r.made = time.Unix(0, 0).UTC()
	}
	return r.license()
}

// made is how the names begin of what is made here.
var made = regexp.MustCompile(`^weir[_-][0-9]`)

// clear removes what was made of other versions: whoever installs weir_*.deb means the present one.
func (r *release) clear() error {
	files, err := os.ReadDir(r.out)
	errs := []error{err}
	for _, file := range files {
		if name := file.Name(); made.MatchString(name) && !strings.Contains(name, r.version) && !file.IsDir() {
			errs = append(errs, os.Remove(filepath.Join(r.out, name)))
		}
	}
	return errors.Join(errs...)
}

// build makes a program for an architecture. Without cgo it runs on any Linux.
func build(path, arch, source string) error {
	// The commit is stamped whatever GOFLAGS says, unless git cannot read the checkout.
	vcs := fmt.Sprint("-buildvcs=", exec.Command("git", "rev-parse", "HEAD").Run() == nil)
	cmd := exec.Command("go", "build", vcs, "-trimpath", "-ldflags=-s", "-tags=timetzdata", "-o", path, source)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS=linux", "GOARCH="+arch)
	return run(cmd)
}

// pack makes the package of a kind for an architecture.
func (r *release) pack(kind, program, arch string) error {
	cmd := exec.Command("go", "run", r.nfpm, "package", "--config", "cmd/package/linux/nfpm.yaml", "--packager", kind, "--target", r.out)
	cmd.Env = append(os.Environ(), "ARCH="+arch, "VERSION="+r.version, "PROGRAM="+program,
		"STAGE="+r.stage, fmt.Sprint("SOURCE_DATE_EPOCH=", r.made.Unix()))
	return run(cmd)
}

func copyFile(from, to string, mode os.FileMode) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, text, mode)
}

// run runs a command, whose words appear where it fails.
func run(cmd *exec.Cmd) error {
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", strings.Join(cmd.Args, " "), err, out)
	}
	return nil
}

// output returns what a command prints, without blanks around it.
func output(name string, args ...string) (string, error) {
	text, err := exec.Command(name, args...).Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", name, strings.Join(args, " "), err)
	}
	return strings.TrimSpace(string(text)), nil
}
