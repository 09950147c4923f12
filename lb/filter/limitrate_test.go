package filter

import (
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/request"
)

// TestPacer checks the time and size of each chunk that limit_rate allows.
func TestPacer(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name        string
		rate, after int64
		begin       time.Duration // delay from the start of the request to the response
		body        int64
		want        []chunk
	}{
		{"within the first second's worth", 1000, 0, 0, 900, []chunk{{0, 900}}},
		{"a pause after each second's worth", 1000, 0, 0, 2500, []chunk{{0, 1000}, {time.Second, 1000}, {2 * time.Second, 500}}},
		{"limit_rate_after is worth no time", 1000, 500, 0, 2500, []chunk{{0, 1500}, {time.Second, 1000}}},
		{"a response that fits into limit_rate_after", 1000, 9000, 0, 9000, []chunk{{0, 9000}}},
		{"time spent before the response counts", 1000, 0, 3 * time.Second, 5000, []chunk{{3 * time.Second, 4000}, {7 * time.Second, 1000}}},
		{"less than a millisecond is no pause", 1 << 20, 0, 0, 100, []chunk{{0, 100}}},
	} {
		r := &request.Request{}
		r.LimitRateBytesPerSec = tt.rate
		r.LimitRateAfterBytes = tt.after
		var p ratePacer
		var got []chunk
		for at, sent := tt.begin, int64(0); sent < tt.body && len(got) < 100; {
			n, wait := p.bytesAllowedNow(r, at, sent, int(tt.body-sent))
			at += wait
			if n > 0 {
				p.recordSent(r, at, sent, sent+int64(n))
				got = append(got, chunk{at, n})
				sent += int64(n)
			}
		}
		if len(got) != len(tt.want) {
			t.Errorf("%s: %v", tt.name, got)
			continue
		}
		for i, want := range tt.want {
			if got[i] != want {
				t.Errorf("%s: chunk %d is %v, want %v", tt.name, i, got[i], want)
			}
		}
	}
}

type chunk struct {
	at time.Duration
	n  int
}

// If a pause ends before one byte is allowed, the pacer waits again.
func TestPacerWaitsForAByte(t *testing.T) {
	t.Parallel()
	r := &request.Request{}
	r.LimitRateBytesPerSec = 10
	var p ratePacer
	n, wait := p.bytesAllowedNow(r, 0, 30, 5)
	if n != 0 || wait < 2*time.Second || wait > 2200*time.Millisecond {
		t.Error(n, wait)
	}
	n, wait = p.bytesAllowedNow(r, wait, 30, 5)
	if n != 1 || wait != 0 {
		t.Error(n, wait)
	}
}
