package client

import (
	"slices"
	"testing"
)

func TestTrimsAfterBurst(t *testing.T) {
	t.Parallel()
	const burst, few = minSetupsInBurst, maxSetupsPerSecondAfterBurst
	tests := []struct {
		name          string
		setups        []int // in each second
		reusedSeconds int   // for this long, bursts of requests reuse the workers
		want          []int // the seconds with a trim
	}{
		{name: "few", setups: []int{few, 0, 0, 0, 0}},
		{name: "burst", setups: []int{burst, 0, 0, 0, 0}, want: []int{1}},
		{name: "burst over seconds", setups: []int{burst / 2, burst / 2, few, 0, 0, 0}, want: []int{2}},
		{name: "never quiet", setups: []int{burst, few + 1, few + 1}},
		{name: "two bursts", setups: []int{burst, 0, burst, 0, 0}, want: []int{1, 3}},
		{name: "slow start and pause", setups: []int{few, few, few, 0, 0, 0, 0}, want: []int{5}},
		{name: "trickle", setups: []int{few, few, few, 0, 0, 1, 0, 0, 1}},
		{name: "repeated bursts of requests", setups: []int{burst, 0, 0, 0, 0, 0, 0}, reusedSeconds: 5, want: []int{5}},
	}
	for _, tt := range tests {
		var trimmer memoryTrimmer
		var got []int
		for second, n := range tt.setups {
			for range n {
				trimmer.recordConnSetup()
			}
			reused := 0
			if second < tt.reusedSeconds {
				reused = minWorkersReusedInBurst
			}
			if trimmer.shouldTrim(reused) {
				got = append(got, second)
			}
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: trimmed in seconds %v, want %v", tt.name, got, tt.want)
		}
	}
}

func TestCollectsOnlyWhileTLSConnsAccumulate(t *testing.T) {
	t.Parallel()
	const conns = 5 * tlsConnsPerGC
	var trimmer memoryTrimmer
	openAndClose := func() (collections int) {
		for range conns {
			if trimmer.countTLSConn() {
				collections++
			}
		}
		for range conns {
			trimmer.removeTLSConn()
		}
		return collections
	}
	if n := openAndClose(); n != 5 {
		t.Errorf("%d collections for the first connections, want 5", n)
	}
	if n := openAndClose(); n != 0 {
		t.Errorf("%d collections for their replacements, want 0", n)
	}
	trimmer.setupsSinceTrim = minSetupsInBurst
	trimmer.shouldTrim(0)
	if n := openAndClose(); n != 5 {
		t.Errorf("%d collections after a trim, want 5", n)
	}
}
