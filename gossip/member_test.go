package gossip

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/simhost"
)

// seesMeta reports whether the node knows metadata of member i that satisfies ok.
func (n *simNode) seesMeta(i int, ok func(Member) bool) bool {
	for _, m := range n.Members() {
		if m.ID == idOf(i) {
			return ok(m)
		}
	}
	return false
}

// TestConcurrentMetaUpdates changes the metadata of two nodes at varying offsets, as a virtual IP handover does.
// memberlist's queue can then drop one of the two broadcasts.
func TestConcurrentMetaUpdates(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		simulate(t, 2, func(s *simulation) {
			s.nodes[1].Close()
			s.sleep(50 * time.Millisecond) // so that the two nodes do not gossip at the same instants
			if _, err := s.startNode(1, 2).Join(t.Context(), []string{s.nodes[0].addr}); err != nil {
				t.Fatal(err)
			}
			s.sleep(time.Second)
			set := func(i int, value string) {
				m := *s.nodes[i].localMeta.Load()
				m.Addresses = value
				s.nodes[i].SetMeta(m, 0)
			}
			for round := range 200 {
				last := fmt.Sprintf("b%03d", round)
				set(0, fmt.Sprintf("a%03d", round))
				s.sleep(time.Duration(round%20) * 13 * time.Millisecond)
				set(1, last)
				s.sleep(time.Duration(round/20) * 11 * time.Millisecond)
				set(0, last)
				s.await(fmt.Sprint("the last update of round ", round), 300*time.Millisecond, func(n *simNode) bool {
					return n.seesMeta(1-n.i, func(m Member) bool { return m.Addresses == last })
				})
				s.sleep(time.Second)
			}
		})
	})
}

// TestCleanStopWithoutPackets checks that the others learn of a clean stop even if its broadcast is lost, and its
// connections take longer than the broadcast.
func TestCleanStopWithoutPackets(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		simulate(t, 3, func(s *simulation) {
			s.losePackets(1)
			stopping := s.nodes[2]
			repair := s.machines[2].Inject(simhost.Fault{Calls: simhost.Send, Port: simGossipPort, Delay: 800 * time.Millisecond})
			time.AfterFunc(400*time.Millisecond, repair) // only the handshakes are slow
			m := *stopping.localMeta.Load()
			m.Restarting = true
			stopping.SetMeta(m, time.Second)
			stopping.Close()
			s.await("the member has stopped", 10*time.Second, func(n *simNode) bool {
				return n == stopping || n.seesMeta(2, func(m Member) bool { return m.Restarting && !m.Alive })
			})
		})
	})
}

// No member can send more than memberlist's limit, and encode could not reproduce it.
func TestDecodeMetaRejectsOversizedInput(t *testing.T) {
	t.Parallel()
	largest := NodeMeta{Name: strings.Repeat("n", maxMetaStringLen), Link: strings.Repeat("l", maxMetaStringLen)}
	encoded := largest.encode()
	if got, err := decodeMeta(encoded); len(encoded) != maxMetaSize || err != nil || got != largest {
		t.Errorf("%d bytes: got %+v, %v", len(encoded), got, err)
	}
	oversized := appendShortString(encoded, "held")
	if _, err := decodeMeta(oversized); !errors.Is(err, errMalformed) {
		t.Errorf("%d bytes: got %v, want errMalformed", len(oversized), err)
	}
}

// The flag for BGP follows the addresses, even if there are none.
func TestMetaWithBGPSession(t *testing.T) {
	t.Parallel()
	for addresses, tail := range map[string]string{"": "\x00\x01", "held": "\x01"} {
		m := NodeMeta{Name: "lb1", Addresses: addresses}
		want := string(m.encode()) + tail
		m.HasBGPSession = true
		if got, err := decodeMeta([]byte(want)); string(m.encode()) != want || got != m || err != nil {
			t.Errorf("%+v is encoded as %q, and %q is decoded as %+v, %v", m, m.encode(), want, got, err)
		}
	}
}

func TestMetaWithFaults(t *testing.T) {
	t.Parallel()
	m := NodeMeta{Name: "lb1"}
	want := string(m.encode()) + "\x00\x00\x04"
	m.Faults = 4
	if got, err := decodeMeta([]byte(want)); string(m.encode()) != want || got != m || err != nil {
		t.Errorf("%+v is encoded as %q, and %q is decoded as %+v, %v", m, m.encode(), want, got, err)
	}
}

func TestMetaWithSharedLoad(t *testing.T) {
	t.Parallel()
	m := NodeMeta{Name: "lb1"}
	want := string(m.encode()) + "\x00\x00\x00\x80\x02"
	m.SharesLoadSince = 256
	if got, err := decodeMeta([]byte(want)); string(m.encode()) != want || got != m || err != nil {
		t.Errorf("%+v is encoded as %q, and %q is decoded as %+v, %v", m, m.encode(), want, got, err)
	}
}
