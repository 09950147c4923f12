package client

import (
	"fmt"
	"testing"
)

func TestTrimmer(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name    string
		seconds []int // events in each second
		want    string
	}{
		{"few", []int{trimQuietRate, 0, 0}, "[false false false]"},
		{"burst", []int{trimThreshold, 0, 0, 0}, "[false true true false]"},
		{"burst over seconds", []int{trimThreshold / 2, trimThreshold / 2, trimQuietRate, 0, 0}, "[false false true true false]"},
		{"never quiet", []int{trimThreshold, trimQuietRate + 1, trimQuietRate + 1}, "[false false false]"},
		{"burst again between", []int{trimThreshold, 0, trimThreshold, 0, 0, 0}, "[false true false true true false]"},
	}
	for _, tt := range tests {
		var tr trimmer
		var got []bool
		for _, n := range tt.seconds {
			for range n {
				tr.record()
			}
			got = append(got, tr.shouldCollect())
		}
		if fmt.Sprint(got) != tt.want {
			t.Errorf("%s: %v, want %s", tt.name, got, tt.want)
		}
	}
}
