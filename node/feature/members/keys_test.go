package members

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/admin/raftwriter"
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
	env := &admin.Env{Cluster: c, AllNodes: func() []admin.Node { return ListNodes(c) }}
	o := &Service{env: env, cluster: c, writer: raftwriter.New(env, c)}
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

// A scheduled rotation may be in progress, and may have left a retiring key.
func TestReplaceTicketKeysLeavesOnlyNewKey(t *testing.T) {
	t.Parallel()
	const kind = state.TLSTicketKeyRing
	secret := make(state.Secret, 32)
	scheduled := state.Batch{
		&state.CreateKey{Ring: kind, ID: 1, Secret: secret},
		&state.CreateKey{Ring: kind, ID: 2, Secret: secret},
		&state.ActivateKey{Ring: kind, ID: 2},
		&state.CreateKey{Ring: kind, ID: 3, Secret: secret},
	}
	for steps := range len(scheduled) + 1 {
		s, _ := new(state.State).Apply(state.Command{Change: new(scheduled[:steps])}, 1, time.Unix(1, 0))
		s, result := s.Apply(state.Command{Change: new(replaceTicketKeys(s.KeyRing(kind)))}, 2, time.Unix(2, 0))
		ring := s.KeyRing(kind)
		if len(ring) != 1 || ring[0].State != state.KeyActive || ring[0].Index != 2 {
			t.Errorf("after %d scheduled steps: got %+v, %+v", steps, ring, result)
		}
	}
}
