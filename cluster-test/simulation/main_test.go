// Package simulation tests whole nodes on simulated machines and fake time; see package nodetest, and "Simulated clusters" in the
// README.md of the parent directory.
package simulation

import (
	"testing"

	"github.com/weir-lb/weir/internal/testing/testbuild"
)

func TestMain(m *testing.M) { testbuild.Main(m) }
