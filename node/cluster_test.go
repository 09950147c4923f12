package node

import (
	"path/filepath"
	"testing"

	"github.com/weir-lb/weir/config"
)

// The example cluster configuration loads without diagnostics.
func TestExampleClusterConfig(t *testing.T) {
	t.Parallel()
	file, err := filepath.Abs("../examples/cluster.conf")
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(config.Options{File: file})
	if err != nil {
		t.Fatal(err)
	}
	if len(cfg.Notes)+len(cfg.Warnings) > 0 || cfg.Cluster == nil || cfg.Cluster.Expect != 3 {
		t.Errorf("%v %v %+v", cfg.Notes, cfg.Warnings, cfg.Cluster)
	}
}

func TestStoppingNodeDoesNotReportOthersAsOutOfSync(t *testing.T) {
	t.Parallel()
	m := newRealMachine(t)
	const http = "upstream app { zone app 64k; }"
	m.startNode(t, 1, m.conf(1, 2, http))
	n := m.startNode(t, 2, m.conf(2, 2, http))
	stopping := n.cluster
	eventually(t, "a cluster of two", func() bool {
		_, hasJoined := stopping.State().Node(stopping.SelfID())
		return hasJoined && len(stopping.OtherAliveNodes()) == 1
	})
	stopping.Go("test", func() {
		<-stopping.Context().Done()
		if problems := stopping.NodeProblems(stopping.OtherAliveNodes()); len(problems) > 0 {
			t.Errorf("the node reports its canceled queries as problems of other nodes: %v", problems)
		}
	})
	n.stop(t)
}
