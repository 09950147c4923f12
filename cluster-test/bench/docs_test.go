package main

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestDocsRow(t *testing.T) {
	t.Parallel()
	c := benchCase{name: "a", description: "text"}
	result := func(proxy string, cost float64, p99 time.Duration, rssKB int) row {
		return row{benchCase: c, proxy: proxy, rssKB: rssKB, samples: []sample{{loadResult: loadResult{P99: p99}, cost: cost}}}
	}
	rows := fillRatios([]row{result("nginx", 20, time.Millisecond, 12<<10), result("weir", 15, 2500*time.Microsecond, 25<<10)})
	got, err := docsRow(c, rows)
	if want := "text|20.0 µs|**0.75**||1.0 / 2.5|12 / 25"; err != nil || got.Name != "`a`" || strings.Join(got.Cells, "|") != want {
		t.Errorf("docsRow = %q, %v; want cells %q", got, err, want)
	}
	rows[1].failure = errors.New("crashed")
	if _, err := docsRow(c, rows); err == nil {
		t.Error("docsRow accepted a failed measurement")
	}
}

func TestFigureRows(t *testing.T) {
	t.Parallel()
	results := []row{
		{proxy: "nginx", figures: []figure{{name: "Memory", value: 400, unit: "MB"}}},
		{proxy: "weir", figures: []figure{{name: "Memory", value: 160, unit: "MB"}, {name: "Scrape", value: 0.2, unit: "s"}}},
	}
	table, err := figureRows(results)
	var got []string
	for _, r := range table {
		got = append(got, r.Name+"|"+strings.Join(r.Cells, "|"))
	}
	if want := "Memory|400 MB|160 MB Scrape||0.20 s"; err != nil || strings.Join(got, " ") != want {
		t.Errorf("figureRows = %q, %v; want %q", got, err, want)
	}
	results[1].failure = errors.New("crashed")
	if _, err := figureRows(results); err == nil {
		t.Error("figureRows accepted a failed measurement")
	}
}

func TestPGOCasesExist(t *testing.T) {
	t.Parallel()
	if _, err := selectCases(pgoOptions["CASE"], false); err != nil {
		t.Error(err)
	}
}

// TestDocsCases checks that "bench docs" measures exactly the rows of the performance page.
func TestDocsCases(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/reference/performance.md")
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, m := range regexp.MustCompile("(?m)^\\| `([a-z0-9-]+)` \\|.*\\*\\*").FindAllStringSubmatch(string(page), -1) {
		names = append(names, m[1])
	}
	if got := strings.Join(names, ","); got != docsRequestCases {
		t.Errorf("the page has the cases %s, want %s", got, docsRequestCases)
	}
	if _, err := selectCases(docsOptions["CASE"], false); err != nil {
		t.Error(err)
	}
}
