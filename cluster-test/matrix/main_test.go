// Package matrix runs every operation of weir under every condition of its nodes, in simulation or on real processes
// (backend_test.go). An operation is a row (operation_test.go), a condition is a column (condition_test.go), and all cells have the
// same invariants (invariants_test.go).
// README.md in the parent directory explains how to run it and how to add a row.
package matrix

import (
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
