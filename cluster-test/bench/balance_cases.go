package main

import (
	"fmt"
	"slices"
	"time"
)

// balanceNodes is the number of nodes that share the load of a balance case.
const balanceNodes = 5

// The proxies of the balance cases.
const (
	oneNginx    = "nginx-1"
	oneWeir     = "weir-1"
	fiveNginx   = "nginx-5"
	fiveHAProxy = "haproxy-5"
	fiveWeir    = "weir-5"
	syncedWeir  = "weir-5-sync"
)

// The figures of the balance cases.
const (
	meanLatency = "mean latency"
	p99Latency  = "p99 latency"
	maxInFlight = "most requests at one backend"
	throughput  = "throughput"
)

// workload describes the backends and the requests of a case with the load poisson.
type workload struct {
	slowdowns   []float64     // for each backend, the factor by which it stretches service times
	serviceTime time.Duration // mean of an exponential distribution
	utilization float64       // request rate, as a fraction of what all backends can serve
	duration    time.Duration // of a round, without its warm-up
	exclusive   bool          // the load takes so much CPU time that the proxies must take turns
	figures     []string      // what the case reports
}

// rate returns the requests per second.
func (w workload) rate() (sum float64) {
	for _, slowdown := range w.slowdowns {
		sum += w.utilization / (slowdown * w.serviceTime.Seconds())
	}
	return sum
}

// warmup returns the time that the queues get to fill at the start of a round.
func (w workload) warmup() time.Duration { return max(20*w.serviceTime, 100*time.Millisecond) }

// balanceCases returns the cases that measure how well several nodes balance one upstream with least_conn.
func balanceCases() []benchCase {
	const ms = time.Millisecond
	twelve := slices.Repeat([]float64{1}, 12)
	latency := []string{meanLatency, p99Latency}
	noWorse := []goal{
		{proxy: syncedWeir, figure: meanLatency, reference: fiveWeir, limit: 1},
		{proxy: syncedWeir, figure: p99Latency, reference: fiveWeir, limit: 1},
	}
	list := []benchCase{
		{
			name:        chartCase,
			description: "12 backends that serve one request at a time, in 50 ms on average, at 80% load",
			goals: []goal{
				{proxy: syncedWeir, figure: meanLatency, reference: oneWeir, limit: 1.15},
				{proxy: syncedWeir, figure: p99Latency, reference: oneWeir, limit: 1.2},
			},
			workload: workload{slowdowns: twelve, serviceTime: 50 * ms, utilization: 0.8, duration: 8 * time.Second, figures: latency},
		},
		{
			name:        "balance-max-conns",
			description: "as balance, with max_conns=2 and a queue",
			goals:       []goal{{proxy: syncedWeir, figure: maxInFlight, limit: 2}},
			maxConns:    2,
			workload: workload{
				slowdowns:   twelve,
				serviceTime: 50 * ms,
				utilization: 0.8,
				duration:    3 * time.Second,
				figures:     []string{maxInFlight, meanLatency, p99Latency},
			},
		},
		{
			name:        "balance-saturated",
			description: "as balance, at 130% load, with max_conns=1 and a queue",
			goals: []goal{
				{proxy: syncedWeir, figure: maxInFlight, limit: 1},
				{proxy: syncedWeir, figure: throughput, reference: oneWeir, limit: 0.9, atLeast: true},
			},
			maxConns: 1,
			workload: workload{
				slowdowns:   twelve,
				serviceTime: 50 * ms,
				utilization: 1.3,
				duration:    2 * time.Second,
				figures:     []string{maxInFlight, throughput},
			},
		},
		{
			name:        "balance-fast",
			description: "4 backends that serve one request at a time, in 1 ms on average, at 50% load",
			goals:       noWorse,
			workload:    workload{slowdowns: twelve[:4], serviceTime: ms, utilization: 0.5, duration: time.Second, exclusive: true, figures: latency},
		},
		{
			name:        "balance-unequal",
			description: "6 backends that take 25 ms on average and 6 that take 75 ms, at 80% load",
			goals:       noWorse,
			workload: workload{
				slowdowns:   slices.Repeat([]float64{1, 3}, 6),
				serviceTime: 25 * ms,
				utilization: 0.8,
				duration:    3 * time.Second,
				figures:     latency,
			},
		},
	}
	for i := range list {
		list[i].load = poisson
		list[i].path = "/1k"
	}
	return list
}

// syncCostCases returns the cases that measure the CPU time of a cluster without and with sync.
func syncCostCases() []benchCase {
	unlimited := benchCase{
		name:        "sync-cost",
		description: "1 KB GET with least_conn, 32 connections to each of five nodes, without and with sync",
		goals:       []goal{{proxy: syncedWeir, reference: fiveWeir, limit: 1.05}},
		load:        saturateNodes,
		conns:       32 * balanceNodes,
		path:        "/1k",
	}
	limited := unlimited
	limited.name = "sync-cost-max-conns"
	limited.description = "as sync-cost, with max_conns=1000, which is never reached"
	limited.maxConns = 1000
	return []benchCase{unlimited, limited}
}

// loadsAllNodes reports whether the case spreads its load over several nodes, with the configuration in conf_balance.go.
func (c benchCase) loadsAllNodes() bool { return c.load == poisson || c.load == saturateNodes }

// balanceProxies returns the single nodes and the groups of nodes that such a case compares.
func (b *bench) balanceProxies(c benchCase) (list []proxy) {
	for _, p := range b.proxies {
		if !p.supports(c) || (c.load == saturateNodes && !p.isWeir()) {
			continue
		}
		withNodes := func(n int) proxy {
			group := p
			group.name = fmt.Sprint(p.name, "-", n)
			group.nodes = n
			group.clustered = p.isWeir() && n > 1
			return group
		}
		if c.load == poisson && p.name != "haproxy" {
			list = append(list, withNodes(1))
		}
		list = append(list, withNodes(balanceNodes))
		if p.isWeir() {
			synced := withNodes(balanceNodes)
			synced.name += "-sync"
			synced.sync = true
			list = append(list, synced)
		}
	}
	return list
}
