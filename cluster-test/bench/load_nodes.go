package main

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"time"
)

// A round of saturateNodes has many short samples, because the machine's speed changes by more than the cost of sync within seconds.
// Time slices would be too short: the messages that follow the end of each would count as if the load had continued.
const (
	nodeSamplesPerRound = 8
	nodeSampleDuration  = 250 * time.Millisecond
)

// measureSaturatedNodes runs all rounds of a case with the load saturateNodes.
func (b *bench) measureSaturatedNodes(ctx context.Context, c benchCase) []row {
	short := *b
	short.rounds = b.balanceRounds * nodeSamplesPerRound
	short.duration = nodeSampleDuration
	short.slicer = nil
	return short.measure(ctx, c)
}

// runSaturateNodes spreads the connections over a comma-separated list of addresses, and sends requests on each without a pause.
// It measures the nodes itself, so that connecting does not count.
func runSaturateNodes(addrList string, c benchCase, d time.Duration) (loadResult, error) {
	pids, err := proxyPIDs()
	if err != nil {
		return loadResult{}, err
	}
	addrs := strings.Split(addrList, ",")
	exchanges := make([]func() error, c.conns)
	for i := range exchanges {
		exchanges[i], err = connectOne(addrs[i%len(addrs)], c)
		if err != nil {
			return loadResult{}, err
		}
	}
	var result loadResult
	cpu, err := cpuDuring(pids, func() (err error) {
		result, err = repeatExchanges(exchanges, d)
		return err
	})
	result.CPU = cpu
	return result, err
}

// repeatExchanges runs each exchange in a loop for d. It fails if one of them fails.
func repeatExchanges(exchanges []func() error, d time.Duration) (loadResult, error) {
	clients := make([]steadyClient, len(exchanges))
	errs := make([]error, len(exchanges))
	begin := time.Now()
	var all sync.WaitGroup
	for i, exchange := range exchanges {
		all.Go(func() {
			for sent := time.Now(); sent.Sub(begin) < d; sent = time.Now() {
				errs[i] = exchange()
				if errs[i] != nil {
					return
				}
				clients[i].times = append(clients[i].times, time.Since(sent))
			}
		})
	}
	all.Wait()
	return summarize(clients, time.Since(begin)), cmp.Or(errs...)
}
