package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"
	"unsafe"
)

// The figures of the case "distribute" that have goals.
const (
	rulesFigure   = "Added by the rules, relative to proxying"
	passingFigure = "Added by passing on, relative to proxying"
)

const (
	distributeConns = 64
	// requestsPerSlice takes about 20 ms, so that all variants see the same background load.
	requestsPerSlice = 1000
	warmUpSlices     = 10
)

func distributeCase() benchCase {
	return benchCase{
		name:        "distribute",
		description: "the cost of the nftables rules of a virtual IP, and of passing a 1 KB request on to another node; needs root",
		load:        scale,
		nodes:       2,
		path:        "/1k",
		measure:     (*bench).measureDistribute,
		goals:       []goal{{proxy: "weir", figure: rulesFigure, limit: 2}, {proxy: "weir", figure: passingFigure, limit: 10}},
	}
}

// A packetPath is one way in which requests reach a node, with the CPU time that they have taken.
//
// On virtual interfaces, the kernel receives a packet in the thread that has sent it. The rules of a node therefore run in the client and
// in the backend, and only the sum of all three shows their cost.
type packetPath struct {
	conns    []rawConn
	node     *subnetNode
	requests int
	nodeCPU  time.Duration
	totalCPU time.Duration
}

func (p *packetPath) perRequest(cpu time.Duration) float64 {
	return cpu.Seconds() * 1e6 / float64(p.requests)
}

// distributeRound has the results of one round, in µs per request.
type distributeRound struct {
	proxying float64 // the CPU time of a node without rules
	rules    float64 // what the rules add on a node that gets its packets directly
	passing  float64 // what a detour through the holder adds to that
}

// measureDistribute starts new nodes for each round, because two equal processes can differ by as much as the rules cost.
func (b *bench) measureDistribute(ctx context.Context, p proxy, _ benchCase) ([]figure, error) {
	var rounds []distributeRound
	for i := range b.rounds {
		fmt.Fprintf(b.progress, "  round %d of %d\r", i+1, b.rounds)
		err := onDisposableThread(func() error {
			round, err := b.runDistributeRound(ctx, p)
			rounds = append(rounds, round)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return distributeFigures(rounds), nil
}

func distributeFigures(rounds []distributeRound) []figure {
	var list figureList
	collect := func(metric func(distributeRound) float64) (values []float64) {
		for _, r := range rounds {
			values = append(values, metric(r))
		}
		return values
	}
	addShare := func(name string, cost func(distributeRound) float64) {
		shares := collect(func(r distributeRound) float64 { return 100 * cost(r) / r.proxying })
		list.add(name, quantile(shares, 0.5), "%")
		list.add(name+": first quartile", quantile(shares, 0.25), "%")
		list.add(name+": third quartile", quantile(shares, 0.75), "%")
		list.add(name+": CPU time", quantile(collect(cost), 0.5), "µs")
	}
	list.add("Proxying a request without rules", quantile(collect(func(r distributeRound) float64 { return r.proxying }), 0.5), "µs")
	addShare(rulesFigure, func(r distributeRound) float64 { return r.rules })
	addShare(passingFigure, func(r distributeRound) float64 { return r.passing })
	return list.figures
}

// runDistributeRound moves its thread, which is the client, to a new network namespace and to the CPUs of the load.
func (b *bench) runDistributeRound(ctx context.Context, p proxy) (round distributeRound, err error) {
	s := &subnet{bench: b, weir: p}
	defer s.close()
	if err := s.start(ctx); err != nil {
		return round, err
	}
	paths, err := s.connectPaths(ctx)
	if err != nil {
		return round, err
	}
	pin := exec.CommandContext(ctx, "taskset", "-c", "-p", b.loadCPUs, fmt.Sprint(syscall.Gettid()))
	if out, err := pin.CombinedOutput(); err != nil {
		return round, fmt.Errorf("taskset: %w: %s", err, out)
	}
	if err := s.alternate(ctx, slices.Clone(paths)); err != nil {
		return round, err
	}
	withoutRules := paths[0]
	direct := paths[1]
	passed := paths[2]
	return distributeRound{
		proxying: withoutRules.perRequest(withoutRules.nodeCPU),
		rules:    direct.perRequest(direct.totalCPU) - withoutRules.perRequest(withoutRules.totalCPU),
		passing:  passed.perRequest(passed.totalCPU) - direct.perRequest(direct.totalCPU),
	}, s.checkRules()
}

// alternate loads the paths in turn. Two of them share a node, whose caches are warm when one follows the other. Each slice therefore
// begins with requests that do not count, and the order is random.
func (s *subnet) alternate(ctx context.Context, paths []*packetPath) error {
	for _, p := range paths {
		if err := sendRequests(p.conns, warmUpSlices*requestsPerSlice); err != nil {
			return err
		}
	}
	end := time.Now().Add(s.bench.duration * time.Duration(len(paths)))
	for time.Now().Before(end) && ctx.Err() == nil {
		rand.Shuffle(len(paths), func(i, j int) { paths[i], paths[j] = paths[j], paths[i] })
		for _, p := range paths {
			if err := s.measureSlice(p); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

func (s *subnet) measureSlice(p *packetPath) error {
	if err := sendRequests(p.conns, 2*len(p.conns)); err != nil {
		return err
	}
	clocks := []int32{processClock(p.node.PID()), processClock(s.backend.PID()), threadClock}
	before, err := readClocks(clocks)
	if err != nil {
		return err
	}
	if err := sendRequests(p.conns, requestsPerSlice); err != nil {
		return err
	}
	after, err := readClocks(clocks)
	if err != nil {
		return err
	}
	p.requests += requestsPerSlice
	p.nodeCPU += after[0] - before[0]
	for i := range clocks {
		p.totalCPU += after[i] - before[i]
	}
	return nil
}

// threadClock is CLOCK_THREAD_CPUTIME_ID.
const threadClock = 3

// processClock returns the clock of a process's CPU time, as clock_getcpuclockid(3) does. It is much faster to read than cpuTime.
func processClock(pid int) int32 {
	const schedulerClock = 2
	return int32(^pid<<3 | schedulerClock)
}

func readClocks(clocks []int32) (times []time.Duration, err error) {
	for _, clock := range clocks {
		var now syscall.Timespec
		if _, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, uintptr(clock), uintptr(unsafe.Pointer(&now)), 0); errno != 0 {
			return nil, os.NewSyscallError("clock_gettime", errno)
		}
		times = append(times, time.Duration(now.Nano()))
	}
	return times, nil
}
