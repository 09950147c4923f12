package members

import (
	"fmt"
	"testing"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/transport"
)

func errorText(err error) string {
	if code := admin.CodeOf(err); code != "" {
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
	o := &Service{env: &admin.Env{Cluster: c}, cluster: c}
	w := admin.WriteOptions{LeaderWaitTimeout: -1}
	// Active, next, rejected.
	for _, want := range []string{
		"<nil>",
		"<nil>",
		"Conflict: cannot rotate the sticky key: the previous rotation is still waiting for all live nodes to receive its key",
	} {
		w.RequestID = admin.NewRequestID()
		if _, err := o.rotateKeys(t.Context(), w, []string{"sticky"}); errorText(err) != want {
			t.Errorf("%s, want %s", errorText(err), want)
		}
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}
