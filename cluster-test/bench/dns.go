package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// dnsCasesAtOnce is small enough for the load of all running cases to use a fraction of two CPUs.
	dnsCasesAtOnce = 4
	// dnsCaseDuration is roughly how long a case takes, with the start of its programs.
	dnsCaseDuration = 22 * time.Second
)

// dnsMain runs the command "dns", which replaces all tasks of a service under load.
func dnsMain(ctx context.Context, getenv func(string) string) error {
	selected, err := selectDNSCases(getenv("CASE"))
	if err != nil {
		return err
	}
	allCPUs := fmt.Sprintf("0-%d", runtime.NumCPU()-1)
	b := &bench{progress: os.Stderr, proxyCPUs: allCPUs, loadCPUs: allCPUs}
	b.proxies = installedDNSProxies(b.progress, proxies(cmp.Or(getenv("WEIR"), "bin/weir"), getenv("BEFORE")))
	selected = withInstalledNameServers(b.progress, selected)
	if len(selected) == 0 {
		return errors.New("no name server of the selected cases is installed")
	}
	b.dir, err = os.MkdirTemp("", "weir-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(b.dir)
	b.base.dir = b.dir
	batches := (len(selected) + dnsCasesAtOnce - 1) / dnsCasesAtOnce
	fmt.Fprintf(b.progress, "this takes about %v\n", (time.Duration(batches) * dnsCaseDuration).Round(10*time.Second))
	rows := b.measureDNSCases(ctx, selected)
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	b.printDNSResults(os.Stdout, selected, rows)
	return nil
}

// installedDNSProxies returns the proxies that can discover a service, and says which are missing.
func installedDNSProxies(w io.Writer, all []proxy) (list []proxy) {
	for _, p := range all {
		_, err := exec.LookPath(p.program)
		switch {
		case !p.isWeir() && p.name != "nginx" && p.name != "haproxy":
		case p.name == "nginx" && !nginxSupportsResolve(p.versionLine()):
			fmt.Fprintf(w, "skipping %s; \"resolve\" needs 1.27.3 or later: put conda-forge's nginx 1.31 first in PATH\n", p.versionLine())
		case p.name == "haproxy" && err != nil:
			fmt.Fprintln(w, "skipping haproxy, which is not in PATH: apt-get install", p.debianPackage)
		default:
			list = append(list, p)
		}
	}
	return list
}

// nginxSupportsResolve reports whether the result of versionLine names an nginx that has the server parameter "resolve".
func nginxSupportsResolve(versionLine string) bool {
	_, text, _ := strings.Cut(versionLine, "nginx/")
	version := make([]int, 3)
	_, err := fmt.Sscanf(text, "%d.%d.%d", &version[0], &version[1], &version[2])
	return err == nil && slices.Compare(version, []int{1, 27, 3}) >= 0
}

// withInstalledNameServers returns the cases whose name server is installed, and says which are missing.
func withInstalledNameServers(w io.Writer, list []dnsCase) []dnsCase {
	for _, kind := range nameServerKinds() {
		usesIt := func(c dnsCase) bool { return c.server.name == kind.name }
		if _, err := exec.LookPath(kind.program); err != nil && slices.ContainsFunc(list, usesIt) {
			fmt.Fprintf(w, "skipping the %s cases: %s is not in PATH; install %s\n", kind.name, kind.program, kind.source)
			list = slices.DeleteFunc(list, usesIt)
		}
	}
	return list
}

// measureDNSCases runs several cases at a time, and returns the rows in the order of the cases.
func (b *bench) measureDNSCases(ctx context.Context, list []dnsCase) []row {
	rows := make([][]row, len(list))
	slots := make(chan struct{}, dnsCasesAtOnce)
	var starting sync.Mutex // a free port is not reserved until its program binds it
	var all sync.WaitGroup
	for i, c := range list {
		slots <- struct{}{}
		if ctx.Err() != nil {
			break
		}
		fmt.Fprintf(b.progress, "%s: %s\n", c.name, c.description)
		all.Go(func() {
			defer func() { <-slots }()
			r := &dnsRun{dnsCase: c, subnet: i}
			defer r.stop()
			starting.Lock()
			err := r.start(ctx, b)
			starting.Unlock()
			if err == nil {
				err = r.measure(ctx)
			}
			rows[i] = r.rows(err)
		})
	}
	all.Wait()
	return slices.Concat(rows...)
}

// printDNSResults writes the versions, the results and the goals as Markdown.
func (b *bench) printDNSResults(w io.Writer, list []dnsCase, rows []row) {
	fmt.Fprintf(w, "%s, %d CPUs, Linux %s; %d tasks, %d requests/s to each proxy; %s\n",
		cpuModel(), runtime.NumCPU(), kernelRelease(), dnsTasks, time.Second/dnsRequestInterval, time.Now().Format(time.DateOnly))
	for _, p := range b.proxies {
		fmt.Fprintln(w, "-", p.versionLine())
	}
	for _, kind := range nameServerKinds() {
		if slices.ContainsFunc(list, func(c dnsCase) bool { return c.server.name == kind.name }) {
			fmt.Fprintln(w, "-", proxy{name: kind.name, program: kind.program, version: []string{kind.versionArg}}.versionLine())
		}
	}
	columns := []string{sentRequests, failedRequests, slowestRequest, sincePublication, sinceStop}
	fmt.Fprintf(w, "\n| case | proxy | %s |\n|---|---|%s\n", strings.Join(columns, " | "), strings.Repeat("--:|", len(columns)))
	for _, r := range rows {
		cells := make([]string, len(columns))
		for i, name := range columns {
			f, _ := r.figure(name)
			switch {
			case r.failure != nil:
				cells[0] = "failed: " + r.failureText()
			case f.timedOut:
				cells[i] = "not reached"
			default:
				cells[i] = f.String()
			}
		}
		fmt.Fprintf(w, "| %s | %s | %s |\n", r.benchCase.name, r.proxy, strings.Join(cells, " | "))
	}
	var withGoals []benchCase
	for _, c := range list {
		withGoals = append(withGoals, c.benchCase)
	}
	printGoals(w, withGoals, rows)
}
