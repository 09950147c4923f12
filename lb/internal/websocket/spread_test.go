package websocket

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

type closeFunc func()

func (f closeFunc) CloseWebSocket() { f() }

func TestCloseOverSpreadsEvenlyUntilContextIsDone(t *testing.T) {
	t.Parallel()
	const s = time.Second
	for name, c := range map[string]struct {
		conns                    int
		period, timeout, returns time.Duration
		want                     []time.Duration
	}{
		"all":          {conns: 4, period: 8 * s, timeout: time.Hour, returns: 6 * s, want: []time.Duration{0, 2 * s, 4 * s, 6 * s}},
		"canceled":     {conns: 4, period: 8 * s, timeout: 3 * s, returns: 3 * s, want: []time.Duration{0, 2 * s}},
		"already done": {conns: 4, period: 8 * s},
		"no period":    {conns: 2, timeout: time.Hour, want: []time.Duration{0, 0}},
		"none":         {period: 8 * s, timeout: time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			defer cancel()
			start := time.Now()
			var got []time.Duration
			record := closeFunc(func() { got = append(got, time.Since(start)) })
			CloseOver(ctx, slices.Repeat([]Conn{record}, c.conns), c.period)
			if !slices.Equal(got, c.want) || time.Since(start) != c.returns {
				t.Errorf("%s: closed at %v, returned at %v", name, got, time.Since(start))
			}
		})
	}
}
