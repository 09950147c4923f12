package stats

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// TopLatency is the latency of the requests for a path.
type TopLatency struct {
	Samples uint64  `json:"samples"` // the requests that have a latency, which tunnels do not
	MeanMS  float64 `json:"mean_ms"`
	MaxMS   float64 `json:"max_ms"`
}

func (l *TopLatency) merge(o TopLatency) {
	if o.Samples == 0 {
		return
	}
	sumMS := l.MeanMS*float64(l.Samples) + o.MeanMS*float64(o.Samples)
	l.Samples += o.Samples
	l.MeanMS = math.Round(sumMS/float64(l.Samples)*1e3) / 1e3
	l.MaxMS = max(l.MaxMS, o.MaxMS)
}

// minuteLatency is the latency of a path in one minute. The field names are part of the upgrade format.
type minuteLatency struct {
	SumMicros          uint64
	Samples, MaxMicros uint32
}

func (m *minuteLatency) record(latency time.Duration) {
	if latency >= 0 {
		micros := uint64(latency / time.Microsecond)
		m.merge(minuteLatency{SumMicros: micros, Samples: 1, MaxMicros: uint32(min(micros, math.MaxUint32))})
	}
}

func (m *minuteLatency) merge(o minuteLatency) {
	m.SumMicros += o.SumMicros
	m.Samples += o.Samples
	m.MaxMicros = max(m.MaxMicros, o.MaxMicros)
}

func topLatencyOf(minutes []minuteLatency) (l TopLatency) {
	for _, m := range minutes {
		meanMS := float64(m.SumMicros) / float64(max(m.Samples, 1)) / 1e3
		l.merge(TopLatency{Samples: uint64(m.Samples), MeanMS: meanMS, MaxMS: float64(m.MaxMicros) / 1e3})
	}
	return l
}

// RankSlowestPaths returns up to limit of the path rows, in descending order of their mean latency.
func RankSlowestPaths(rows []TopRow, limit int) []TopRow {
	ranked := slices.DeleteFunc(RankTopRows(rows, true, false, len(rows)), func(r TopRow) bool { return r.Latency.Samples == 0 })
	slices.SortStableFunc(ranked, func(a, b TopRow) int { return cmp.Compare(b.Latency.MeanMS, a.Latency.MeanMS) })
	return ranked[:min(len(ranked), limit)]
}
