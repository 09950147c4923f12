// Package machines tests the Debian package on virtual machines, for what a network namespace cannot show: Debian's kernel, reboots,
// power cuts, bonds and VLANs. The machines may be emulated, so the tests check outcomes and not times.
package machines

import (
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
