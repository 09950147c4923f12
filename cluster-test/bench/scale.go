package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
)

// figure is one result of a scale, balance or rtt case.
type figure struct {
	name  string // what is measured; unique within the case
	value float64
	unit  string

	timedOut bool // value is the timeout
}

func (f figure) String() string {
	if f.timedOut {
		return fmt.Sprintf("over %.0f %s", f.value, f.unit)
	}
	decimals := 0
	switch {
	case f.unit == "": // a count
	case f.value < 1 && f.value != 0:
		decimals = 2
	case f.value < 10 && f.value != 0:
		decimals = 1
	}
	return strings.TrimSpace(fmt.Sprintf("%.*f %s", decimals, f.value, f.unit))
}

// figureList collects the figures of one run.
type figureList struct{ figures []figure }

func (l *figureList) add(name string, value float64, unit string) {
	l.figures = append(l.figures, figure{name: name, value: value, unit: unit})
}

// run runs steps until one fails, and returns the figures that they have added.
func (l *figureList) run(ctx context.Context, steps ...func(context.Context) error) ([]figure, error) {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return l.figures, err
		}
	}
	return l.figures, nil
}

// scaleDuration is roughly how long a scale case takes for one proxy.
const scaleDuration = 2 * time.Minute

// scaleCases returns the cases that measure the size of a configuration or a cluster instead of the cost of a request, and others
// that have their own method.
func scaleCases() []benchCase {
	return []benchCase{
		{
			name:        "sites-10k",
			description: "10,000 virtual servers, each with two locations and an upstream",
			load:        scale,
			sites:       10_000,
			host:        "site0.example.org",
			path:        "/1k",
			measure:     (*bench).measureSites,
		},
		{
			name:        "sites-10k-tls",
			description: "as sites-10k, and each site has its own certificate",
			load:        scale,
			sites:       10_000,
			siteTLS:     true,
			host:        "site0.example.org",
			path:        "/1k",
			measure:     (*bench).measureSites,
		},
		{name: "cluster-25", description: "25 nodes with 100 checked servers", load: scale, clustered: true, nodes: 25, measure: (*bench).measureCluster},
		{name: "cluster-100", description: "100 nodes with 100 checked servers", load: scale, clustered: true, nodes: 100, measure: (*bench).measureCluster},
		distributeCase(),
	}
}

// measureScale runs a scale case once for each proxy.
func (b *bench) measureScale(ctx context.Context, c benchCase) (rows []row) {
	for _, p := range b.proxiesFor(c) {
		figures, err := c.measure(b, ctx, p, c)
		rows = append(rows, row{benchCase: c, proxy: p.name, figures: figures, failure: err})
	}
	return rows
}

// printFigures writes the results of the scale, balance and rtt cases as Markdown.
func printFigures(w io.Writer, rows []row) {
	if !slices.ContainsFunc(rows, row.hasFigures) {
		return
	}
	fmt.Fprintln(w, "\n| case | proxy | measurement | result |\n|---|---|---|--:|")
	for _, r := range rows {
		for _, f := range r.figures {
			fmt.Fprintf(w, "| %s | %s | %s | %s |\n", r.benchCase.name, r.proxy, f.name, f)
		}
		if r.hasFigures() && r.failure != nil {
			fmt.Fprintf(w, "| %s | %s | failed: %s | |\n", r.benchCase.name, r.proxy, r.failureText())
		}
	}
}

// pause waits for d, or until the run is interrupted.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

// cpuDuring returns the CPU time that the processes use while f runs.
func cpuDuring(pids []int, f func() error) (time.Duration, error) {
	before, err := cpuTime(pids...)
	if err != nil {
		return 0, err
	}
	if err := f(); err != nil {
		return 0, err
	}
	after, err := cpuTime(pids...)
	return after - before, err
}
