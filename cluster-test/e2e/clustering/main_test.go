// Package clustering tests how nodes work together: formation, failover, membership, shared state, service discovery, and
// upgrades from the last release.
package clustering

import (
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
