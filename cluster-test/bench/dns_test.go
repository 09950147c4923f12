package main

import (
	"errors"
	"slices"
	"testing"
	"time"
)

func TestFailuresAreComparedWithBestPeer(t *testing.T) {
	t.Parallel()
	failing := func(proxy string, n float64) row {
		return row{proxy: proxy, figures: []figure{{name: failedRequests, value: n}}}
	}
	for _, test := range []struct {
		rows []row
		want string
	}{
		{rows: []row{failing("weir", 0), failing("nginx", 0), failing("haproxy", 0)}, want: "0, met"},
		{rows: []row{failing("weir", 2), failing("nginx", 5), failing("haproxy", 600)}, want: "-3, met"},
		{rows: []row{failing("weir", 1), failing("nginx", 600), failing("haproxy", 0)}, want: "1, missed"},
		{rows: []row{failing("weir", 0), {proxy: "nginx", failure: errors.New("it exited")}}, want: "not measured"},
		{rows: []row{{proxy: "weir", failure: errors.New("it exited")}, failing("nginx", 0)}, want: "not measured"},
	} {
		addExcessFailures(test.rows)
		if got := (goal{proxy: "weir", figure: excessFailures}).verdict(test.rows); got != test.want {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}

func TestSlowestTaskAndNodeDecideReplacementGoal(t *testing.T) {
	t.Parallel()
	at := func(ms int64) time.Time { return time.UnixMilli(ms) }
	tasks := []*task{
		{replaces: &task{stopped: at(2500)}, firstRequest: map[string]time.Time{"early": at(100), "soon": at(3000), "late": at(4500)}},
		{
			replaces:     &task{stopped: at(6000)},
			firstRequest: map[string]time.Time{"early": at(4000), "soon": at(6100), "late": at(6100), "partly": at(6100)},
		},
	}
	for want, nodes := range map[string][]string{
		"0, met":            {"early"},
		"0.5, met":          {"early", "soon"},
		"2, missed":         {"late", "early"},
		"timed out, missed": {"early", "partly"},
	} {
		rows := []row{{proxy: "weir", figures: replacementFigures(tasks, nodes)}}
		if got := (goal{proxy: "weir", figure: sinceStop, limit: 1}).verdict(rows); got != want {
			t.Errorf("%v: got %q, want %q", nodes, got, want)
		}
	}
}

func TestDNSGoalsNameProxiesOfTheirCase(t *testing.T) {
	t.Parallel()
	for _, c := range dnsCases() {
		for _, g := range c.goals {
			if !slices.ContainsFunc(c.proxies(proxies("weir", ""), ""), func(p proxy) bool { return p.name == g.proxy }) {
				t.Errorf("%s has no proxy %s", c.name, g.proxy)
			}
		}
	}
}

func TestSelectDNSCases(t *testing.T) {
	t.Parallel()
	for patterns, want := range map[string]int{"": 19, "*-600-*": 6, "consul-*,consul-1-all-at-once": 6, "bind-1-*,no-such": 0} {
		if got, err := selectDNSCases(patterns); len(got) != want || (err != nil) != (want == 0) {
			t.Errorf("%q: %d cases, %v", patterns, len(got), err)
		}
	}
}

func TestNginxSupportsResolve(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]bool{
		"nginx: nginx/1.31.1":                true,
		"nginx: nginx/1.27.3 (Ubuntu)":       true,
		"nginx: nginx/1.22.1":                false,
		"nginx (version unknown: not found)": false,
	} {
		if got := nginxSupportsResolve(line); got != want {
			t.Errorf("%q: got %v", line, got)
		}
	}
}
