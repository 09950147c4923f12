package ingresscontroller

import (
	"slices"
	"testing"

	"github.com/weir-lb/weir/consensus"
)

func TestRecoveryUsesNewestCopy(t *testing.T) {
	for name, test := range map[string]struct{ older, newer consensus.LocalCopy }{
		"longer log":            {consensus.LocalCopy{Term: 2, Index: 8}, consensus.LocalCopy{Term: 2, Index: 9}},
		"later term":            {consensus.LocalCopy{Term: 2, Index: 9}, consensus.LocalCopy{Term: 3, Index: 8}},
		"later epoch":           {consensus.LocalCopy{Term: 3, Index: 9}, consensus.LocalCopy{Epoch: 1, Term: 2, Index: 8}},
		"state beyond the log":  {consensus.LocalCopy{Term: 2, Index: 8}, consensus.LocalCopy{Index: 9}},
		"state of an old epoch": {consensus.LocalCopy{Index: 9}, consensus.LocalCopy{Epoch: 1, Index: 8}},
		"recorded cluster":      {consensus.LocalCopy{ClusterID: "-other", Term: 3, Index: 9}, consensus.LocalCopy{Index: 1}},
	} {
		test.older.ClusterID += "a"
		test.newer.ClusterID += "a"
		s := survey{
			record:   clusterRecord{ClusterID: "a"},
			replicas: []replicaStatus{{Name: "older", Copy: test.older}, {Name: "empty"}, {Name: "newer", Copy: test.newer}},
		}
		for range 2 {
			if _, got := s.newestCopies(); got.Name != "newer" {
				t.Errorf("%s: got the copy %q", name, got.Name)
			}
			slices.Reverse(s.replicas)
		}
	}
}

func TestLastReadyReplicaDelaysItsRestart(t *testing.T) {
	s := survey{size: 2, replicas: []replicaStatus{{Name: "a", IsReady: true, NeedsRestart: true}, {Name: "b", IsReady: true, NeedsRestart: true}}}
	if !s.canSpare(s.replicas[0]) || s.canSpare(s.replicas[1]) {
		t.Error("want only the first replica to restart")
	}
	s.replicas[0].NeedsRestart = false
	if !s.canSpare(s.replicas[1]) {
		t.Error("the second replica does not restart after the first is back")
	}
}
