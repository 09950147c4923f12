package main

import (
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestTransfersCrossLink runs a small transfer of each kind and protocol through the real peers. A busy machine only makes it slower.
func TestTransfersCrossLink(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for _, name := range append([]string{"ip", "taskset"}, peers...) {
		program.Require(t, name)
	}
	program.RequireRoot(t)
	program.SkipIfDenied(t, "create network namespaces", probeLink(t.Context()))
	b := &bench{dir: t.TempDir(), loadCPUs: "0", rounds: 1, progress: io.Discard}
	for _, p := range proxies("", "") {
		if slices.Contains(peers, p.name) { // weir uses nginx's file; running bench checks it
			b.rttProxies = append(b.rttProxies, p)
		}
	}
	var err error
	b.cases, err = selectCases("rtt20-*", false)
	if err != nil {
		t.Fatal(err)
	}
	for i := range b.cases {
		b.cases[i].transfer.Size = 50_000
	}
	rows, err := b.run(t.Context())
	if want := 7*len(peers) + 3; err != nil || len(rows) != want {
		t.Fatalf("got %d rows, %v; want %d", len(rows), err, want)
	}
	for _, r := range rows {
		earliest := 2 * r.benchCase.transfer.RTT // a handshake and a request
		f, _ := r.figure(elapsedTime)
		if r.failure != nil || f.timedOut || time.Duration(f.value)*time.Millisecond < earliest {
			t.Errorf("%s through %s: got %v, %v; want at least %v", r.benchCase.name, r.proxy, f, r.failure, earliest)
		}
	}
}

func TestVerifyBody(t *testing.T) {
	t.Parallel()
	want := strings.Repeat("0123456789", 10_000)
	for name, body := range map[string]string{"same": want, "short": want[:len(want)-1], "long": want + "0", "changed": want[:len(want)-1] + "x"} {
		if err := verifyBody(strings.NewReader(body), []byte(want)); (err == nil) != (name == "same") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestRTTGoalComparesWithFastestPeer(t *testing.T) {
	t.Parallel()
	c := rttCases()[0]
	result := func(proxy string, r rttResult) row {
		figures, err := r.figures()
		return row{benchCase: c, proxy: proxy, figures: figures, failure: err}
	}
	took := func(ms ...float64) rttResult { return rttResult{Milliseconds: ms} }
	timedOut := rttResult{TimedOut: true}
	for want, rows := range map[string][]row{
		"200 ms|over 15000 ms|100 ms|105 ms|1.05, met": {
			result("nginx", took(200)), result("weir", took(900, 105, 100)), result("haproxy", timedOut), result("caddy", took(100)),
		},
		"||100 ms|120 ms|1.2, missed":                     {result("weir", took(120)), result("before", took(50)), result("caddy", took(100))},
		"||over 15000 ms|over 15000 ms|timed out, missed": {result("weir", timedOut), result("caddy", timedOut)},
		"|||120 ms|not measured":                          {result("weir", took(120))},
	} {
		got, err := rttDocsRow(c, rows)
		cells := append(got.Cells, c.goals[0].verdict(rows))
		if err != nil || strings.Join(cells, "|") != want {
			t.Errorf("got %q, %v; want %s", cells, err, want)
		}
	}
	if _, err := rttDocsRow(c, []row{{proxy: "nginx", failure: errors.New("crashed")}}); err == nil {
		t.Error("rttDocsRow accepted a failed measurement")
	}
}

func TestManualHasRowsForRTTResults(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/reference/performance.md")
	if err != nil {
		t.Fatal(err)
	}
	b := &bench{cases: rttCases()}
	var names []string
	for _, c := range b.cases {
		names = append(names, "`"+c.name+"`")
	}
	for _, r := range b.setupRows() {
		names = append(names, r.Name)
	}
	for _, name := range names {
		if n := strings.Count(string(page), "\n| "+name+" |"); n != 1 {
			t.Errorf("the page has %d rows for %s, want 1", n, name)
		}
	}
}
