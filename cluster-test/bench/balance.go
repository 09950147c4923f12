package main

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"
)

// startOffset separates the proxies that run at the same time. They get the same arrivals, and would compete for the CPU at each.
const startOffset = 17 * time.Millisecond

// balanceRun is one proxy, with all its nodes and its own backends, in a case with the load poisson.
type balanceRun struct {
	workload workload
	backends []*serialBackend
	in       *instance
	failure  error

	// The totals of all rounds, without their warm-up.
	latencies []float64 // ms
	responses int
	elapsed   time.Duration
}

// measureBalance runs all rounds of a case with the load poisson.
func (b *bench) measureBalance(ctx context.Context, c benchCase) (rows []row) {
	var runs []*balanceRun
	for _, p := range b.proxiesFor(c) {
		r := &balanceRun{workload: c.workload}
		defer r.stop()
		r.failure = r.start(ctx, b, p, c)
		runs = append(runs, r)
		rows = append(rows, row{benchCase: c, proxy: p.name})
	}
	order := slices.Clone(runs)
	for round := range b.balanceRounds {
		var all sync.WaitGroup
		for i, r := range order {
			arrivals := c.workload.arrivals(b.seed, round)
			if c.workload.exclusive {
				r.round(ctx, arrivals, time.Now())
			} else {
				all.Go(func() { r.round(ctx, arrivals, time.Now().Add(time.Duration(i)*startOffset)) })
			}
		}
		all.Wait()
		slices.Reverse(order)
		fmt.Fprintf(b.progress, "  round %d of %d\r", round+1, b.balanceRounds)
	}
	for i, r := range runs {
		rows[i].failure = r.failure
		if r.failure == nil {
			rows[i].figures = r.figures()
		}
	}
	return rows
}

// start starts the backends and the nodes. Call stop even if it fails.
func (r *balanceRun) start(ctx context.Context, b *bench, p proxy, c benchCase) (err error) {
	s := b.base
	for _, slowdown := range r.workload.slowdowns {
		backend, err := startSerialBackend(slowdown)
		if err != nil {
			return err
		}
		r.backends = append(r.backends, backend)
		s.balancedPorts = append(s.balancedPorts, backend.listener.Addr().(*net.TCPAddr).Port)
	}
	r.in, err = p.start(ctx, s, c, b.allCPUs())
	if err != nil {
		return err
	}
	return b.startOtherNodes(ctx, r.in, c)
}

func (r *balanceRun) stop() {
	if r.in != nil {
		r.in.stop()
	}
	for _, backend := range r.backends {
		backend.listener.Close()
	}
}

func (r *balanceRun) round(ctx context.Context, arrivals []arrival, begin time.Time) {
	if r.failure == nil {
		r.failure = runArrivals(ctx, r.in.addrs(), arrivals, begin)
		r.record(arrivals)
	}
}

// record adds a round to the totals. Latency counts from when a request was due. Throughput leaves out the responses after the end
// of the load, when the queues drain.
func (r *balanceRun) record(arrivals []arrival) {
	w := r.workload
	r.elapsed += w.duration
	for _, a := range arrivals {
		if a.due >= w.warmup() {
			r.latencies = append(r.latencies, 1e3*(a.completed-a.due).Seconds())
		}
		if a.completed >= w.warmup() && a.completed < w.warmup()+w.duration {
			r.responses++
		}
	}
}

// figures returns the figures that the workload asks for.
func (r *balanceRun) figures() []figure {
	sum := 0.0
	for _, latency := range r.latencies {
		sum += latency
	}
	peak := 0
	for _, backend := range r.backends {
		peak = max(peak, backend.peak())
	}
	return slices.DeleteFunc([]figure{
		{name: maxInFlight, value: float64(peak)},
		{name: meanLatency, value: sum / float64(len(r.latencies)), unit: "ms"},
		{name: p99Latency, value: quantile(r.latencies, 0.99), unit: "ms"},
		{name: throughput, value: float64(r.responses) / r.elapsed.Seconds(), unit: "r/s"},
	}, func(f figure) bool { return !slices.Contains(r.workload.figures, f.name) })
}

// estimateBalance returns the approximate duration of a case that loads all nodes.
func (b *bench) estimateBalance(c benchCase) time.Duration {
	const startTime = 8 * time.Second
	round := c.workload.warmup() + c.workload.duration
	proxies := time.Duration(len(b.proxiesFor(c)))
	switch {
	case c.load == saturateNodes:
		round = proxies * nodeSamplesPerRound * nodeSampleDuration
	case c.workload.exclusive:
		round *= proxies
	}
	return startTime + time.Duration(b.balanceRounds)*round
}
