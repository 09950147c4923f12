package raftwriter

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/node/admin"
)

func errorText(err error) string {
	if code := admin.CodeOf(err); code != "" {
		return fmt.Sprintf("%s: %v", code, err)
	}
	return fmt.Sprint(err)
}

// A node that lags behind the log says so and suggests a retry.
func TestNodeLagsBehind(t *testing.T) {
	t.Parallel()
	err := new(Writer).WriteError(t.Context(), fmt.Errorf("waiting: %w", context.DeadlineExceeded))
	got := errorText(err)
	if !strings.HasPrefix(got, "NoQuorum: timed out catching up with the Raft leader") ||
		!strings.HasSuffix(got, "the change was not accepted") {
		t.Error(got)
	}
}

func TestTooOldNodesAreNamed(t *testing.T) {
	t.Parallel()
	err := new(Writer).WriteError(t.Context(), &consensus.FeatureLevelError{Level: 2, Nodes: []string{"lb1", "lb3"}})
	if want := "NodeVersionsTooOld: the change requires feature level 2, which the weir version on lb1, lb3 does not support; " +
		"nothing was changed, upgrade all nodes and retry"; errorText(err) != want {
		t.Errorf("%s, want %s", errorText(err), want)
	}
}
