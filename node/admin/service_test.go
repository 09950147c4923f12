package admin

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/transport"
)

func errorText(err error) string {
	if code := CodeOf(err); code != "" {
		return fmt.Sprintf("%s: %v", code, err)
	}
	return fmt.Sprint(err)
}

// ignoreState observes a standalone cluster.
type ignoreState struct{ cluster.Observer }

func (ignoreState) OnState(*state.State) {}

// A rotation is rejected while the previous key is still pending.
func TestRotatePending(t *testing.T) {
	t.Parallel()
	c := cluster.New(cluster.Options{StartupResources: &cluster.StartupResources{Identity: transport.NewIdentity()}, Observer: ignoreState{}})
	if err := c.Open(); err != nil {
		t.Fatal(err)
	}
	o := &Service{cluster: c}
	w := WriteOptions{LeaderWaitTimeout: -1}
	for _, want := range []string{"<nil>", "<nil>", "Conflict: cannot rotate the sticky key: the previous rotation is still waiting for all live nodes to receive its key"} { // active, next, rejected
		w.RequestID = NewRequestID()
		if _, err := o.RotateKeys(t.Context(), w, []string{"sticky"}); errorText(err) != want {
			t.Errorf("%s, want %s", errorText(err), want)
		}
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}

// A node that lags behind the log says so and suggests a retry.
func TestNodeLagsBehind(t *testing.T) {
	t.Parallel()
	err := new(Service).toError(t.Context(), fmt.Errorf("waiting: %w", context.DeadlineExceeded), msgNotAccepted)
	if got := errorText(err); !strings.HasPrefix(got, "NoQuorum: timed out catching up with the Raft leader") || !strings.HasSuffix(got, msgNotAccepted) {
		t.Error(got)
	}
}

func TestTooOldNodesAreNamed(t *testing.T) {
	t.Parallel()
	err := (&Service{}).toError(t.Context(), &consensus.FeatureLevelError{Level: 2, Nodes: []string{"lb1", "lb3"}}, msgNotAccepted)
	if want := "NodesOlder: the change requires feature level 2, which the weir version on lb1, lb3 does not support; nothing was changed, upgrade all nodes and retry"; errorText(err) != want {
		t.Errorf("%s, want %s", errorText(err), want)
	}
}
