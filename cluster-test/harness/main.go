package harness

import (
	"flag"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"

	"github.com/weir-lb/weir/internal/testtier"
)

// Main runs the tests of a package and removes their shared files. Every package that uses the harness calls it
// from TestMain.
func Main(m *testing.M) {
	flag.Parse()
	doubleDefaultParallelism()
	defer excludeOtherSlowPackages()()
	// Closing any httptest.Server closes the idle connections of http.DefaultTransport. That can fail a parallel test's
	// request, whose connection becomes idle just before a response without a body is delivered.
	http.DefaultClient.Transport = http.DefaultTransport.(*http.Transport).Clone()
	m.Run() // package testing exits with its result
	if dir, err := processDir(); err == nil {
		_ = os.RemoveAll(dir)
	}
}

// doubleDefaultParallelism runs two tests per CPU unless -parallel is given, because the tests mostly wait for other processes.
func doubleDefaultParallelism() {
	const parallel = "test.parallel"
	explicit := false
	flag.Visit(func(f *flag.Flag) { explicit = explicit || f.Name == parallel })
	if explicit {
		return
	}
	if err := flag.Set(parallel, strconv.Itoa(2*runtime.GOMAXPROCS(0))); err != nil {
		panic(err)
	}
}

// excludeOtherSlowPackages makes the packages of this checkout run one at a time if the slow tests are enabled. Some of
// those tests have real-time limits, and others keep all CPUs busy.
func excludeOtherSlowPackages() (release func()) {
	const held = "WEIR_SLOW_TESTS_LOCKED" // for tests that run the test binary again
	if !testtier.SlowEnabled() || os.Getenv(held) != "" {
		return func() {}
	}
	unlock, err := lock(filepath.Join(cacheDir, "slow-tests"))
	if err != nil {
		panic(err)
	}
	if err := os.Setenv(held, "1"); err != nil {
		panic(err)
	}
	return unlock
}
