package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
)

// PackageVersion is the version of the packages that PackageOf returns.
const PackageVersion = "1.2~3"

// PackageOf returns the current package file with the given suffix. The packages are built once for all tests of a process.
func PackageOf(t *testing.T, suffix string) string {
	t.Helper()
	return OnlyFile(t, buildPackagesOnce(t, "packages"), suffix)
}

// DebianPackage returns the current Debian package. It is much faster than PackageOf, because it builds nothing else.
func DebianPackage(t *testing.T) string {
	t.Helper()
	return OnlyFile(t, buildPackagesOnce(t, "deb", "-kind", "deb"), ".deb")
}

func buildPackagesOnce(t *testing.T, name string, flags ...string) (dir string) {
	t.Helper()
	flags = append(flags, "-version", PackageVersion, "-program", testbuild.OptimizedWeir(t))
	return testbuild.Once(t, name, func(output string) {
		if err := MakePackages(t, RepoRoot, output, flags...); err != nil {
			t.Fatal(err)
		}
	})
}

// OnlyFile returns the one file in dir whose name has the given suffix.
func OnlyFile(t *testing.T, dir, suffix string) string {
	t.Helper()
	files, err := filepath.Glob(dir + "/*" + suffix)
	if err != nil || len(files) != 1 {
		t.Fatalf("%s: %v, %v", dir, files, err)
	}
	return files[0]
}

// MakePackages runs `make packages` in a checkout. It needs no network after `make package-tools`.
func MakePackages(t *testing.T, checkout, out string, flags ...string) error {
	t.Helper()
	modules, err := exec.Command(program.Require(t, "go"), "env", "GOMODCACHE").Output()
	if err != nil {
		return err
	}
	flags = append(flags, "-arch", runtime.GOARCH, "-out", out)
	fetched := []string{"GOPROXY=file://" + strings.TrimSpace(string(modules)) + "/cache/download", "GOSUMDB=off"}
	for _, proxy := range [][]string{fetched, nil} {
		cmd := exec.Command(program.Require(t, "make"), "packages", "PACKAGES="+strings.Join(flags, " "))
		cmd.Dir = checkout
		cmd.Env = append(os.Environ(), proxy...)
		text, failed := cmd.CombinedOutput()
		if failed == nil {
			return nil
		}
		err = fmt.Errorf("make packages: %w\n%s", failed, text)
	}
	return err
}
