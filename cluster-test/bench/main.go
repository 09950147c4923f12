package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const usage = `usage: bench [list | cost | dns | docs | profile | parts | pgo]

cost alternates between the proxies every 40 ms. It resolves CPU cost ratios of 0.02, but measures no latency.
dns replaces all tasks of a service under load, and counts failed requests. Its options are CASE, WEIR and BEFORE. It looks in PATH for
  named, consul, coredns, haproxy and nginx 1.27.3 or later, such as conda-forge's, and skips what is missing.
docs measures the cases in docs/reference/performance.md and records them for make measure-docs. It also draws the chart.
pgo profiles weir in the main cases, for 30 seconds each, and writes the compiler's profile.

  CASE=a,b       measure these cases only (bench list lists them); 'rtt*' selects all that start with rtt
  QUICK=1        three cases in a minute
  ROUNDS=n       rounds of each case (15; 7 in the balance and sync-cost cases, or 1 with QUICK; at most 3 in the rtt cases)
  SECONDS=n      length of one run (2), except in those cases
  SEED=n         selects the requests of the balance cases (1)
  PROXIES=a,b    measure these proxies only, in every case (nginx weir haproxy caddy baseline); nginx is always included
  WEIR=file      the weir binary (bin/weir)
  BEFORE=file    a second weir binary to compare with
  PGO=file       the profile that pgo writes (cmd/weir/default.pgo)`

func main() {
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	err := mainError(ctx, os.Args[1:])
	cancel()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func mainError(ctx context.Context, args []string) error {
	command := ""
	if len(args) > 0 {
		command = args[0]
	}
	switch command {
	case "list":
		for _, c := range cases() {
			fmt.Printf("  %-24s %s\n", c.name, c.description)
		}
		fmt.Println("with BENCH=dns:")
		for _, c := range dnsCases() {
			fmt.Printf("  %-24s %s\n", c.name, c.description)
		}
		return nil
	case "dns":
		return dnsMain(ctx, os.Getenv)
	case "steady":
		return loadMain(runSteady, args[1:])
	case "population":
		return loadMain(runPopulation, args[1:])
	case "first-responses":
		return loadMain(runFirstResponses, args[1:])
	case "saturate-nodes":
		return loadMain(runSaturateNodes, args[1:])
	case "app":
		return appMain(ctx, args[1:])
	case "datagrams":
		return loadMain(runDatagrams, args[1:])
	case "http3":
		return loadMain(runHTTP3, args[1:])
	case "quic-go-proxy", "quic-go-baseline":
		return quicGoMain(ctx, command == "quic-go-proxy", args[1:])
	case "baseline":
		return baselineMain(ctx, args[1:])
	case "fastcgi":
		return fastcgiMain(ctx, args[1:])
	case "rtt-job":
		return rttJobMain(ctx, args[1:])
	case "echo":
		return echoMain(ctx, args[1:])
	case "", "cost", "docs", "profile", "parts", "pgo":
	default:
		return fmt.Errorf("unknown command %q\n%s", command, usage)
	}
	defaults := map[string]map[string]string{"docs": docsOptions, "pgo": pgoOptions}[command]
	getenv := func(name string) string { return cmp.Or(os.Getenv(name), defaults[name]) }
	b, err := newBench(getenv)
	if err != nil {
		return err
	}
	// The machine's OpenSSL settings could make clients and nginx negotiate unusual keys.
	if err := os.Setenv("OPENSSL_CONF", os.DevNull); err != nil {
		return err
	}
	b.dir, err = os.MkdirTemp("", "weir-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(b.dir)
	switch command {
	case "profile":
		return b.profile(ctx, os.Stdout)
	case "parts":
		return b.printBreakdown(ctx, os.Stdout)
	case "pgo":
		return b.writePGOProfile(ctx, getenv("PGO"))
	case "cost":
		b.slicer = &timeSlicer{}
	case "docs":
		b.addCaddyToRTTCases()
	}
	return b.runAndPrint(ctx, command == "docs")
}

// runAndPrint measures the cases and prints the results. With record, it also records them for the manual.
func (b *bench) runAndPrint(ctx context.Context, record bool) error {
	b.skipRTTCasesWithoutLink(ctx)
	fmt.Fprintf(b.progress, "this takes about %v\n", b.estimate().Round(10*time.Second))
	rows, err := b.run(ctx)
	if len(rows) > 0 {
		b.printResults(os.Stdout, rows)
	}
	if err == nil && record {
		return b.recordDocs(rows)
	}
	return err
}

func (b *bench) printResults(w io.Writer, rows []row) {
	printMachine(w, b)
	show := printTable
	if b.slicer != nil {
		show = printCosts
	}
	if requestRows := slices.DeleteFunc(slices.Clone(rows), row.hasFigures); len(requestRows) > 0 {
		show(w, requestRows)
	}
	printFigures(w, rows)
	printGoals(w, b.cases, rows)
}

// newBench reads the options from the environment and looks for the required programs.
func newBench(getenv func(string) string) (*bench, error) {
	b := &bench{
		rounds:          15,
		balanceRounds:   7,
		seed:            1,
		duration:        2 * time.Second,
		progress:        os.Stderr,
		explicitProxies: getenv("PROXIES") != "",
	}
	quick := getenv("QUICK") != "" && getenv("QUICK") != "0"
	if quick {
		b.rounds = 5
		b.balanceRounds = 1
		b.duration = time.Second
	}
	for name, to := range map[string]func(n int){
		"ROUNDS": func(n int) {
			b.rounds = n
			b.balanceRounds = n
		},
		"SEED":    func(n int) { b.seed = n },
		"SECONDS": func(n int) { b.duration = time.Duration(n) * time.Second },
	} {
		if text := getenv(name); text != "" {
			n, err := strconv.Atoi(text)
			if err != nil || n < 1 || n > 1000 {
				return nil, fmt.Errorf("%s=%s is not a number from 1 to 1000", name, text)
			}
			to(n)
		}
	}
	var err error
	b.cases, err = selectCases(getenv("CASE"), quick)
	if err != nil {
		return nil, err
	}
	b.proxyCPUs = "0"
	b.loadCPUs = "0"
	switch n := runtime.NumCPU(); {
	case n == 2:
		b.loadCPUs = "1"
	case n > 2:
		b.loadCPUs = fmt.Sprintf("1-%d", n-1)
	default:
		fmt.Fprintln(b.progress, "warning: only one CPU; the load generator and the proxy share it, so the results are less reliable")
	}
	b.proxies = proxies(cmp.Or(getenv("WEIR"), "bin/weir"), getenv("BEFORE"))
	if b.explicitProxies {
		if err := b.filterRequested(strings.Split(getenv("PROXIES"), ",")); err != nil {
			return nil, err
		}
	}
	err = b.filterInstalled(b.progress)
	b.rttProxies = slices.DeleteFunc(slices.Clone(b.proxies), func(p proxy) bool { return p.name == "baseline" })
	return b, err
}

// filterRequested removes the proxies that are not in names, except nginx and the "before" binary.
func (b *bench) filterRequested(names []string) error {
	for _, name := range names {
		if !slices.ContainsFunc(b.proxies, func(p proxy) bool { return p.name == name }) {
			return fmt.Errorf("unknown proxy %q in PROXIES; use nginx, weir, haproxy, caddy or baseline", name)
		}
	}
	b.proxies = slices.DeleteFunc(b.proxies, func(p proxy) bool { return !slices.Contains(names, p.name) && p.name != "nginx" && p.name != "before" })
	return nil
}

// filterInstalled removes the proxies that are not installed and prints how to install them. It fails if nginx, wrk or
// taskset is missing.
func (b *bench) filterInstalled(w io.Writer) error {
	missing := func(program string) bool {
		_, err := exec.LookPath(program)
		return err != nil
	}
	var needed, wanted []string
	if missing("wrk") {
		needed = append(needed, "wrk")
	}
	if missing("taskset") {
		needed = append(needed, "util-linux")
	}
	if missing("h2load") {
		wanted = append(wanted, "nghttp2-client")
	}
	b.proxies = slices.DeleteFunc(b.proxies, func(p proxy) bool {
		switch {
		case !missing(p.program):
			return false
		case p.name == "nginx":
			needed = append(needed, p.debianPackage)
		case p.debianPackage != "":
			wanted = append(wanted, p.debianPackage)
		default:
			return false // weir: built by make; starting it reports any problem
		}
		return true
	})
	if len(wanted) > 0 {
		fmt.Fprintf(w, "skipping programs that are not installed: apt-get install %s\n", strings.Join(wanted, " "))
	}
	if len(needed) > 0 {
		return fmt.Errorf("required programs are missing: apt-get install %s", strings.Join(needed, " "))
	}
	return nil
}

// estimate returns the approximate duration of the benchmark.
func (b *bench) estimate() time.Duration {
	var sum time.Duration
	for _, c := range b.cases {
		n := time.Duration(len(b.proxiesFor(c)))
		if c.loadsAllNodes() {
			sum += b.estimateBalance(c)
			continue
		}
		if c.usesLink() {
			sum += b.estimateRTT(c)
			continue
		}
		if c.load == scale {
			sum += n * scaleDuration
			continue
		}
		if c.usesLargeConf() {
			sum += n * time.Duration(b.rounds) * time.Second
			continue
		}
		if c.load == population {
			sum += n * time.Duration(b.rounds) * (populationWarmup + time.Duration(c.conns)*200*time.Microsecond)
		}
		if c.load == bursts {
			sum += n * time.Duration(b.rounds) * max(minBurstsDuration-b.duration, 0)
		}
		if c.load == idle {
			sum += n * time.Duration(min(b.rounds, 3)) * (settleDelay + 4*time.Second)
			continue
		}
		sum += n * (time.Duration(b.rounds)*(b.duration+50*time.Millisecond) + 1500*time.Millisecond)
	}
	return sum
}
