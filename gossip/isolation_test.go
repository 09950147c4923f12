package gossip

import (
	"testing"
	"time"
)

// The failure detector probes one member at a time, and may pick the lost ones several times in a row.
func TestLostMembersDoNotIsolateTheOthers(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		for range 10 {
			simulate(t, 5, func(s *simulation) {
				s.sleep(2 * isolationTimeout)
				defer s.partition(2)()
				for range 600 {
					s.sleep(10 * time.Millisecond)
					for _, n := range s.nodes[2:] {
						if n.Isolated() {
							t.Error("a node that reaches the majority considers itself isolated")
							return
						}
					}
				}
			})
		}
	})
}

func TestCutOffNodeIsIsolated(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		simulate(t, 5, func(s *simulation) {
			s.sleep(2 * isolationTimeout)
			defer s.partition(1)()
			s.sleep(isolationTimeout + 50*time.Millisecond)
			if !s.nodes[0].Isolated() {
				t.Error("the node has not noticed the partition")
			}
		})
	})
}
