// Package packaging tests the Linux packages, the systemd unit and the container image.
package packaging

import (
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testtier"
)

func TestMain(m *testing.M) { harness.Main(m) }

// TestBuild is not parallel, so that the builds finish before the parallel tests start.
func TestBuild(t *testing.T) {
	harness.BuildWeir(t)
	t.Run("packages", func(t *testing.T) {
		testtier.Slow(t)
		program.RequireRoot(t)
		harness.BuildCommit(t, packagedVersion)
		harness.PackageOf(t, ".deb")
	})
}
