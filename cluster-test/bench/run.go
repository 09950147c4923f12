package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/testing/process"
)

// bench holds the options and shared resources of one benchmark run.
type bench struct {
	cases           []benchCase
	proxies         []proxy
	rttProxies      []proxy // those of the rtt cases
	explicitProxies bool    // PROXIES is set: each runs in every case it supports
	rounds          int
	balanceRounds   int // of the cases that load all nodes, whose rounds are longer
	seed            int
	duration        time.Duration // per sample
	progress        io.Writer
	slicer          *timeSlicer // nil if each proxy runs alone for a whole sample

	dir                 string
	proxyCPUs, loadCPUs string
	base                setup
	backend             *process.Process // nil if no case needs it
}

func (b *bench) allCPUs() string { return b.proxyCPUs + "," + b.loadCPUs }

// sample is one run of one proxy.
type sample struct {
	loadResult
	cpu  time.Duration // CPU time of the proxy
	cost float64       // µs of CPU per request, µs until the first response, or KB per idle connection
}

// row holds the results of all rounds for one proxy in one case.
type row struct {
	benchCase benchCase
	proxy     string
	samples   []sample
	ratios    []float64 // relative to nginx in the same round
	rssKB     int
	figures   []figure // of a scale, balance or rtt case, instead of samples
	failure   error    // why there is no result
}

func (r row) hasFigures() bool {
	return r.benchCase.load == scale || r.benchCase.load == poisson || r.benchCase.usesLink()
}

// prepare creates certificates and response bodies and starts the backends. Call stop to stop them.
func (b *bench) prepare(ctx context.Context) (stop func(), err error) {
	b.base = setup{dir: b.dir, ssl: filepath.Join(b.dir, "ssl")}
	for _, kind := range []selfsigned.Kind{selfsigned.ECDSA, selfsigned.RSA} {
		pair, err := selfsigned.Generate(kind, "127.0.0.1", "shop.example.org")
		if err != nil {
			return nil, err
		}
		if err := pair.Write(b.base.ssl, string(kind)); err != nil {
			return nil, err
		}
		both := slices.Concat(pair.Certificate, pair.Key)
		if err := os.WriteFile(filepath.Join(b.base.ssl, string(kind)+".pem"), both, 0o600); err != nil {
			return nil, err
		}
	}
	var starts []func(context.Context) (func(), error)
	if slices.ContainsFunc(b.cases, func(c benchCase) bool { return !c.usesLink() }) { // the others start their own
		starts = append(starts, b.startBackends)
	}
	if slices.ContainsFunc(b.cases, func(c benchCase) bool { return c.load == datagrams }) {
		starts = append(starts, b.startEchoServers)
	}
	if slices.ContainsFunc(b.cases, func(c benchCase) bool { return c.fastcgi }) {
		starts = append(starts, b.startFastCGIServers)
	}
	if slices.ContainsFunc(b.cases, func(c benchCase) bool { return c.site != plainProxy }) {
		starts = append(starts, b.startApp)
	}
	if slices.ContainsFunc(b.cases, func(c benchCase) bool { return c.varyLogin }) {
		starts = append(starts, b.startProvider)
	}
	stop = func() {}
	for _, start := range starts {
		stopThis, err := start(ctx)
		if err != nil {
			stop()
			return nil, err
		}
		stopEarlier := stop
		stop = func() { stopThis(); stopEarlier() }
	}
	return stop, nil
}

func (b *bench) startBackends(ctx context.Context) (stop func(), err error) {
	first, err := freePorts(len(b.base.backends))
	if err != nil {
		return nil, err
	}
	b.base.backends = [2]int{first, first + 1}
	dir := filepath.Join(b.dir, "backend")
	if err := os.MkdirAll(filepath.Join(dir, "logs"), 0o755); err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(dir, "100k"), bytes.Repeat([]byte("0123456789abcdef"), 100<<10/16), 0o644); err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(dir, "30k"), samplePage(30<<10), 0o644); err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(dir, "10m"), make([]byte, 10<<20), 0o644); err != nil {
		return nil, err
	}
	conf := filepath.Join(dir, "backend.conf")
	if err := os.WriteFile(conf, []byte(backendConf(dir, b.base.backends)), 0o644); err != nil {
		return nil, err
	}
	b.backend, err = process.Start(process.Options{
		Name: "backend nginx", Program: "taskset", LogFile: filepath.Join(dir, "output.log"),
		Args: []string{"-c", b.loadCPUs, "nginx", "-p", dir, "-c", conf, "-g", "daemon off; master_process off;"},
	})
	if err != nil {
		return nil, err
	}
	stop = func() { b.backend.Stop(syscall.SIGTERM, 3*time.Second) }
	err = b.backend.AwaitReady(ctx, 10*time.Second, func() error {
		if _, err := os.Stat(filepath.Join(dir, "backend.pid")); err != nil { // until nginx has its ports, another program may respond
			return err
		}
		return probe(fmt.Sprintf("127.0.0.1:%d", b.base.backends[1]), benchCase{path: "/1k"})
	})
	if err != nil {
		stop()
		return nil, err
	}
	return stop, nil
}

// run measures each case in order. A proxy that fails a case gets a row with the error; only cancellation aborts the
// run.
func (b *bench) run(ctx context.Context) ([]row, error) {
	stop, err := b.prepare(ctx)
	if err != nil {
		return nil, err
	}
	defer stop()
	var rows []row
	for _, c := range b.cases {
		fmt.Fprintf(b.progress, "%s: %s\n", c.name, c.description)
		switch {
		case c.load == scale:
			rows = append(rows, b.measureScale(ctx, c)...)
		case c.load == poisson:
			rows = append(rows, b.measureBalance(ctx, c)...)
		case c.load == saturateNodes:
			rows = append(rows, b.measureSaturatedNodes(ctx, c)...)
		case c.usesLink():
			rows = append(rows, b.measureRTT(ctx, c)...)
		case c.load == idle:
			rows = append(rows, b.measureIdle(ctx, c)...)
		case c.usesLargeConf():
			rows = append(rows, b.measureStarts(ctx, c)...)
		default:
			rows = append(rows, b.measure(ctx, c)...)
		}
		if ctx.Err() != nil {
			return rows, fmt.Errorf("interrupted; the table shows the completed cases")
		}
	}
	return rows, nil
}

// proxiesFor returns the proxies that run in a case.
func (b *bench) proxiesFor(c benchCase) []proxy {
	switch {
	case c.load == http3Load:
		return http3Proxies(b.proxies)
	case c.usesLink():
		return b.rttProxiesFor(c)
	case c.loadsAllNodes():
		return b.balanceProxies(c)
	case c.varyNodes:
		return b.clusterSizes()
	case c.nodes > 0, c.siteTLS: // nginx takes over 30 seconds to load that many certificates
		return b.weirs()
	case c.varyLogin:
		return b.loginVariants()
	case c.varySize && c.baseline:
		return baselineSizes()
	case c.varySize:
		return b.configurationSizes()
	}
	return slices.DeleteFunc(slices.Clone(b.proxies), func(p proxy) bool {
		usual := p.name == "nginx" || p.isWeir() || c.allProxies
		return !p.supports(c) || (!usual && !b.explicitProxies)
	})
}

// weirs returns the weir binaries among the proxies.
func (b *bench) weirs() []proxy {
	return slices.DeleteFunc(slices.Clone(b.proxies), func(p proxy) bool { return !p.isWeir() })
}

// measure runs all rounds of a case.
func (b *bench) measure(ctx context.Context, c benchCase) []row {
	var (
		rows  []row
		ready []*instance
	)
	for _, p := range b.proxiesFor(c) {
		in, err := b.startAndWarmUp(ctx, p, &c)
		if in != nil {
			defer in.stop()
		}
		rows = append(rows, row{benchCase: c, proxy: p.name, failure: err})
		ready = append(ready, in)
	}
	for round := range b.rounds {
		order := make([]int, len(rows))
		for i := range order {
			order[i] = i
			if round%2 == 1 {
				order[i] = len(rows) - 1 - i
			}
		}
		b.round(ctx, rows, ready, order)
		fmt.Fprintf(b.progress, "  round %d of %d\r", round+1, b.rounds)
	}
	for i := range rows {
		if rows[i].failure == nil && len(rows[i].samples) > 0 {
			rows[i].rssKB, rows[i].failure = residentKB(ready[i].PID())
			rows[i].rssKB = cmp.Or(rows[i].samples[len(rows[i].samples)-1].ResidentKB, rows[i].rssKB)
		}
	}
	return fillRatios(rows)
}

// round samples each proxy that has not failed, either sequentially or in time slices.
func (b *bench) round(ctx context.Context, rows []row, ready []*instance, order []int) {
	var all sync.WaitGroup
	for _, i := range order {
		r := &rows[i]
		if r.failure != nil || ctx.Err() != nil {
			continue
		}
		takeSample := func(d time.Duration) {
			var s sample
			s, r.failure = b.sample(ctx, ready[i], r.benchCase, d)
			r.samples = append(r.samples, s)
		}
		paced := slices.Contains([]loadKind{steady, population, bursts, firstResponses}, r.benchCase.load)
		if b.slicer == nil || paced { // a paced load would catch up after each pause
			takeSample(b.duration)
		} else {
			all.Go(func() { takeSample(b.duration * time.Duration(len(order))) })
		}
	}
	all.Wait()
}

// startAndWarmUp starts a proxy and warms it up. If the case has a rateFraction, nginx's throughput sets its rate.
func (b *bench) startAndWarmUp(ctx context.Context, p proxy, c *benchCase) (*instance, error) {
	in, err := p.start(ctx, b.base, *c, b.proxyCPUs)
	if err != nil {
		return nil, err
	}
	if err := b.startOtherNodes(ctx, in, *c); err != nil {
		return in, err
	}
	if p.requiresLogin {
		if err := in.logIn(ctx, c); err != nil {
			return in, err
		}
	}
	if c.load == population || c.load == bursts { // each sample has its own warm-up, or is meant to include it
		return in, nil
	}
	warmup := *c
	if c.rateFraction > 0 {
		warmup.load = saturate
	}
	s, err := b.sample(ctx, in, warmup, max(time.Second, b.duration))
	if c.rateFraction > 0 && p.name == "nginx" && err == nil {
		c.rate = int(c.rateFraction * float64(s.Requests) / s.Took.Seconds())
	}
	return in, err
}

// sample runs the load once against one proxy.
func (b *bench) sample(ctx context.Context, in *instance, c benchCase, d time.Duration) (sample, error) {
	ctx, cancel := context.WithTimeout(ctx, d+2*time.Minute)
	defer cancel()
	before, err := cpuTime(in.PID())
	if err != nil {
		return sample{}, err
	}
	var o loadResult
	switch {
	case c.load == steady:
		o, err = b.runLoadProcess(ctx, "steady", in, c, d)
	case c.load == population:
		o, err = b.runLoadProcess(ctx, "population", in, c, d)
	case c.load == firstResponses:
		o, err = b.runLoadProcess(ctx, "first-responses", in, c, d)
	case c.load == saturateNodes:
		o, err = b.runLoadProcess(ctx, "saturate-nodes", in, c, d)
	case c.load == bursts:
		o, err = b.runBursts(ctx, in, c, d)
	case c.load == datagrams:
		o, err = b.runLoadProcess(ctx, "datagrams", in, c, d)
	case c.load == http3Load:
		o, err = b.runLoadProcess(ctx, "http3", in, c, d)
	case c.streams > 0:
		o, err = b.runH2Load(ctx, in, c, d)
	default:
		o, err = b.runWrk(ctx, in, c, d)
	}
	if err != nil {
		return sample{}, err
	}
	after, err := cpuTime(in.PID())
	if err != nil {
		return sample{}, err
	}
	if o.Requests == 0 {
		return sample{}, fmt.Errorf("%s completed no request in %v; on a busy machine, raise SECONDS", in.Name(), d)
	}
	cpu := cmp.Or(o.CPU, after-before)
	if c.load == firstResponses {
		return sample{loadResult: o, cpu: cpu, cost: 1e6 * o.P50.Seconds()}, nil
	}
	return sample{loadResult: o, cpu: cpu, cost: float64(cpu.Nanoseconds()) / 1e3 / float64(o.Requests)}, nil
}

// measureIdle restarts each proxy for every round, because a process does not always return memory to the OS.
func (b *bench) measureIdle(ctx context.Context, c benchCase) []row {
	var rows []row
	for _, p := range b.proxiesFor(c) {
		rows = append(rows, row{benchCase: c, proxy: p.name})
	}
	for round := range min(b.rounds, 3) {
		for i, p := range b.proxiesFor(c) {
			if rows[i].failure != nil || ctx.Err() != nil {
				continue
			}
			var s sample
			in, err := p.start(ctx, b.base, c, b.proxyCPUs)
			if err == nil {
				s.cost, err = memoryPerIdleConn(ctx, in, c)
				rows[i].rssKB, _ = residentKB(in.PID()) // the same call has just succeeded
				in.stop()
			}
			rows[i].samples = append(rows[i].samples, s)
			rows[i].failure = err
		}
		fmt.Fprintf(b.progress, "  round %d\r", round+1)
	}
	return fillRatios(rows)
}

// fillRatios computes the ratios to the first row (nginx or the single node), including that row's own.
func fillRatios(rows []row) []row {
	if len(rows) == 0 || rows[0].failure != nil {
		return rows
	}
	for i := range rows {
		for round := range min(len(rows[i].samples), len(rows[0].samples)) {
			if own, other := rows[i].samples[round].cost, rows[0].samples[round].cost; own > 0 && other > 0 {
				rows[i].ratios = append(rows[i].ratios, own/other)
			}
		}
	}
	return rows
}
