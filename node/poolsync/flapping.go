package poolsync

import (
	"maps"
	"time"

	"github.com/weir-lb/weir/config"
)

// An answer is flapping if one server has left it and returned flapReturns times within flapWindow. In a rolling deployment a
// server returns at most once.
const (
	flapReturns = 3
	flapWindow  = 10 * time.Minute
	// maxFlapHistories limits the servers that are tracked for one query.
	maxFlapHistories = 1024
)

// flapDetector follows one node's successive answers to a query. The zero value is ready to use.
type flapDetector struct {
	last          []config.Record
	histories     map[serverKey]flapHistory // of the servers that have left within flapWindow
	flappingUntil time.Time
}

type flapHistory struct {
	leftAt     time.Time
	returnedAt [flapReturns]time.Time // newest first
}

func (d *flapDetector) isFlapping() bool { return time.Now().Before(d.flappingUntil) }

// observe records the next answer.
func (d *flapDetector) observe(records []config.Record) {
	now := time.Now()
	before := newServerSet(d.last)
	after := newServerSet(records)
	d.last = records
	if d.histories == nil {
		d.histories = map[serverKey]flapHistory{}
	}
	maps.DeleteFunc(d.histories, func(_ serverKey, h flapHistory) bool { return now.Sub(h.leftAt) > flapWindow })
	for k, h := range d.histories {
		if before.has(k) || !after.has(k) {
			continue
		}
		copy(h.returnedAt[1:], h.returnedAt[:])
		h.returnedAt[0] = now
		d.histories[k] = h
		if until := h.returnedAt[flapReturns-1].Add(flapWindow); until.After(d.flappingUntil) {
			d.flappingUntil = until
		}
	}
	for k := range before {
		h, isTracked := d.histories[k]
		if !after.has(k) && (isTracked || len(d.histories) < maxFlapHistories) {
			h.leftAt = now
			d.histories[k] = h
		}
	}
}
