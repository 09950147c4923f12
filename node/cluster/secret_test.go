package cluster

import (
	"bytes"
	"fmt"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/node/transport"
)

// key32 returns a key whose bytes are all n.
func key32(n byte) state.Secret { return bytes.Repeat([]byte{n}, 32) }

// timedLog applies changes to a state, one second apart.
type timedLog struct {
	state *state.State
	index uint64
	now   time.Time
}

func newTimedLog() *timedLog {
	return &timedLog{state: &state.State{}, now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
}

func (l *timedLog) add(t *testing.T, c state.Change) {
	t.Helper()
	l.index++
	l.now = l.now.Add(time.Second)
	var r state.Result
	l.state, r = l.state.Apply(state.Command{Change: c}, l.index, l.now)
	if r.Code != state.Accepted {
		t.Fatalf("%+v: %+v", c, r)
	}
}

// No node is locked out before it can know the next secret, and the old secret eventually expires.
func TestSecretGracePeriod(t *testing.T) {
	t.Parallel()
	configured, err := transport.SecretFromBytes(key32(100))
	if err != nil {
		t.Fatal(err)
	}
	l := newTimedLog()
	show := func(later time.Duration) string {
		out := ""
		for _, s := range validSecrets(l.state, configured, l.now.Add(later)) {
			out += fmt.Sprint(" ", s.Bytes()[0])
		}
		out += " |"
		for _, key := range gossipKeys(l.state, configured, l.now.Add(later)) {
			name := fmt.Sprint(" ", key[0])
			if bytes.Equal(key, configured.GossipKey()) {
				out += " derived"
			} else {
				out += name
			}
		}
		return out
	}
	create := func(ring state.KeyRingKind, id uint16) state.Change {
		return &state.CreateKey{Ring: ring, ID: id, Secret: key32(byte(id))}
	}
	activate := func(ring state.KeyRingKind, id uint16) state.Change {
		return &state.ActivateKey{Ring: ring, ID: id}
	}
	for _, step := range []struct {
		change state.Change
		later  time.Duration
		want   string
	}{
		{nil, 0, " 100 | derived"},
		{create(state.GossipKeyRing, 1), 0, " 100 | 1 derived"},
		{nil, time.Hour, " 100 | 1"},
		{create(state.GossipKeyRing, 2), 0, " 100 | 1 2"},
		{activate(state.GossipKeyRing, 2), 0, " 100 | 2 1"},
		{create(state.ClusterSecretRing, 11), 0, " 100 11 | 2 1"},
		{nil, time.Hour, " 100 11 | 2 1"},
		{activate(state.ClusterSecretRing, 11), 0, " 11 100 | 2 1"},
		{nil, state.OldSecretGracePeriod, " 11 | 2 1"},
		{create(state.ClusterSecretRing, 12), state.OldSecretGracePeriod, " 11 12 | 2 1"},
		{activate(state.ClusterSecretRing, 12), 0, " 12 11 | 2 1"},
		{nil, -10 * 365 * 24 * time.Hour, " 12 | 2 1"}, // timestamp from a wrong clock
	} {
		if step.change != nil {
			l.add(t, step.change)
		}
		if got := show(step.later); got != step.want {
			t.Errorf("%+v after %v: %s, want %s", step.change, step.later, got, step.want)
		}
	}
}

// slowObserver applies no state until it is released.
type slowObserver struct {
	idleObserver
	released chan struct{}
}

func (o slowObserver) OnState(*state.State) { <-o.released }

// The new process of an upgrade gives up if its first calls meet another secret.
func TestFirstCallUsesRotatedSecret(t *testing.T) {
	t.Parallel()
	simhost.Test(t, func(t *testing.T) {
		rotated := transport.NewSecret()
		l := newTimedLog()
		l.add(t, &state.CreateKey{Ring: state.ClusterSecretRing, ID: 1, Secret: rotated.Bytes()})
		l.add(t, &state.ActivateKey{Ring: state.ClusterSecretRing, ID: 1})
		network := simhost.NewNetwork(t, netip.MustParsePrefix("10.0.0.0/24"))
		startPeersWithoutRaft(t, network, rotated, new(atomic.Bool))
		observer := slowObserver{released: make(chan struct{})}
		defer close(observer.released)
		c := openFirstNode(t, network.Gateway.NewProcess().Host(), transport.NewSecret(), Options{Observer: observer, InitialState: l.state})
		if _, err := c.Link().Call(t.Context(), "10.0.0.2:7947", RPCConsensus, nil); err != nil {
			t.Error(err)
		}
	})
}
