package gossip

import (
	"testing"
	"time"
)

func TestDelayMeter(t *testing.T) {
	t.Parallel()
	var m frameDelayMeter
	for _, step := range []struct {
		name                 string
		sent, received, want time.Duration // in milliseconds
	}{
		{"baseline", 90_000, 1005, 0},
		{"a quicker frame", 90_100, 1100, 0},
		{"jitter", 90_200, 1240, 0},
		{"start of a backlog", 90_300, 5300, 3950},
		{"its middle", 92_300, 5301, 1951},
		{"its end", 94_300, 5302, 0},
		{"the sender's clock stood still", 94_400, 15_400, 9950},
		{"still late", 95_400, 16_400, 9950},
		{"the baseline has moved", 96_500, 17_500, 0},
		{"and stays", 96_600, 17_600, 0},
	} {
		m.observe(step.sent*time.Millisecond, step.received*time.Millisecond)
		if want := step.want * time.Millisecond; m.lastDelay != want {
			t.Errorf("%s: delay %v, want %v", step.name, m.lastDelay, want)
		}
	}
}

// TestCountsCarryTheirDelay checks that counts which wait for a connection, or for a paused receiver, arrive with their delay.
func TestCountsCarryTheirDelay(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		simulate(t, 2, func(s *simulation) {
			delays := make(chan time.Duration) // the receiver is paused until the test reads
			s.change = func(o *Options) {
				o.OnRateLimitCounts = func(_ string, _ []RateLimitCount, delay time.Duration) { delays <- delay }
			}
			s.nodes[1].Close()
			if _, err := s.startNode(1, 2).Join(t.Context(), []string{s.nodes[0].addr}); err != nil {
				t.Fatal(err)
			}
			s.sleep(time.Second)
			send := func() { s.nodes[0].SendRateLimitCounts([]string{idOf(1)}, "one", make([]RateLimitCount, 1)) }
			expect := func(what string, least, most time.Duration) {
				t.Helper()
				if got := <-delays; got < least || got > most {
					t.Errorf("%s: delay %v, want %v to %v", what, got, least, most)
				}
			}
			send()
			s.sleep(time.Second)
			send()
			s.sleep(3 * time.Second)
			expect("on time", 0, 0)
			expect("behind a paused receiver", 2900*time.Millisecond, 3*time.Second)
			heal := s.partition(1)
			send()
			s.sleep(600 * time.Millisecond)
			heal()
			expect("after a partition", 500*time.Millisecond, rateLimitCountTTL)
		})
	})
}
