package guides

import (
	"testing"

	"github.com/weir-lb/weir/cluster-test/docrunner"
	"github.com/weir-lb/weir/cluster-test/network"
)

// A docRunner executes pages of docs/ on machines in network namespaces.
type docRunner struct {
	*docrunner.Runner[*network.Machine]
	client *network.Host
}

func newDocRunner(t *testing.T, nodes ...string) *docRunner {
	return &docRunner{Runner: docrunner.New[*network.Machine](t, nodes...)}
}
