package outcome

import (
	"math"
	"testing"
)

func TestZScore(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		a, b Proportion
		want float64
	}{
		{Proportion{10, 10}, Proportion{0, 10}, math.Sqrt(40 * math.Ln2)},
		{Proportion{60, 1000}, Proportion{10, 1000}, 6.40},
		{Proportion{10, 1000}, Proportion{60, 1000}, 0},
		{Proportion{10, 1000}, Proportion{100, 10000}, 0},
		{Proportion{5, 10}, Proportion{}, 0},
		{Proportion{}, Proportion{5, 10}, 0},
	} {
		if got := zScore(c.a, c.b); !(math.Abs(got-c.want) < 0.01) {
			t.Errorf("zScore(%v, %v) = %.3f, want %.3f", c.a, c.b, got, c.want)
		}
	}
}
