// Package testbuild builds the programs that tests run: weir from the working tree, the last release, and tools. The test
// processes of one user share each build, so a program is compiled and linked once, however many packages need it.
//
// A package that uses it calls [Main] from TestMain.
package testbuild

import (
	"fmt"
	"os"
	"testing"

	"github.com/weir-lb/weir/internal/testing/program"
)

// Main runs the tests of a package, and removes its copies of the programs. The results are never cached, because the go command
// sees neither the source of these programs nor the files of another module.
func Main(m *testing.M) {
	reportDir := ""
	if isRaceBuildWanted() {
		reportDir = collectRaceReports()
	}
	m.Run() // package testing exits with its result
	program.DisableResultCache()
	if dir, err := processDir(); err == nil {
		_ = os.RemoveAll(dir)
	}
	if reports := takeRaceReports(reportDir); reports != "" {
		fmt.Printf("%sFAIL: the race detector has reported the above in a process that a test started\n", reports)
		os.Exit(1)
	}
}
