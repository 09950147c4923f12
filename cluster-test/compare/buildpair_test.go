package main

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// expectFinding compares the last release with the working tree on the case of a seed, and requires a finding that matches. The
// release is in the place of the later build, so no correction excuses its faults.
func expectFinding(t *testing.T, part string, seed int, matches func(finding) bool) {
	t.Helper()
	env := map[string]string{
		"BEFORE":  testbuild.Weir(t),
		"WEIR":    testbuild.LastReleaseWeir(t),
		"PARTS":   part,
		"SEED":    fmt.Sprint(seed),
		"COUNT":   "1",
		"SHORTEN": "0",
	}
	var out strings.Builder
	c, err := newComparison(func(name string) string { return env[name] }, &out)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.run(t.Context()); err == nil || !slices.ContainsFunc(c.findings, matches) {
		t.Errorf("seed %d does not find the fault; error %v, output:\n%s", seed, err, &out)
	}
}

// Behind a public proxy, 0.3.0 lets a client choose its address with X-Forwarded-For. The default sample has seeds 1 to 20.
func TestFindsForgedClientAddress(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	expectFinding(t, ingressPart, 2, func(f finding) bool {
		f.before, f.after = f.after, f.before
		return distrustsPublicProxy(f)
	})
}

func TestSeedsOfBuildCasesAreDeterministic(t *testing.T) {
	t.Parallel()
	for name, generate := range map[string]func(uint64) buildCase{"Ingress": newIngressCase, "standalone": newStandaloneCase, "cluster": newClusterCase} {
		for seed := range uint64(10) {
			c := generate(seed)
			if !reflect.DeepEqual(c, generate(seed)) || reflect.DeepEqual(c, generate(seed+1)) {
				t.Errorf("the seed does not determine %s case %d", name, seed)
			}
		}
	}
}

func TestCorrectionAppliesOnlyToItsRelease(t *testing.T) {
	t.Parallel()
	refetched := finding{conf: "proxy_cache CACHE; auth_request /auth;", difference: difference{isRefetched: true}}
	for _, c := range []struct {
		name          string
		before, after int // minor versions
		want          bool
	}{
		{"the release", 3, 4, true},
		{"a later release", 3, 5, true},
		{"after the release", 4, 5, false},
		{"one version", 4, 4, false},
		{"the other direction", 4, 3, false},
	} {
		builds := comparison{before: build{version: version{0, c.before, 0}}, after: build{version: version{0, c.after, 0}}}
		if got := builds.isCorrected(refetched); got != c.want {
			t.Errorf("%s: isCorrected is %t", c.name, got)
		}
	}
}

func TestPartitionCorrectionIsNarrow(t *testing.T) {
	t.Parallel()
	const cache, host = "proxy_cache CACHE;", "proxy_set_header Host $host;"
	for _, c := range []struct {
		conf              string
		isRefetched, want bool
	}{
		{cache + host, true, true},
		{cache + "auth_request /auth;", true, true},
		{cache + host, false, false},
		{cache, true, false},
		{host, true, false},
	} {
		if got := separatesHostsAndUsers(finding{conf: c.conf, difference: difference{isRefetched: c.isRefetched}}); got != c.want {
			t.Errorf("%+v: matches is %t", c, got)
		}
	}
}

func TestKnownRangeDifferenceIsNarrow(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		edit func(*finding)
		want bool
	}{
		"no Accept-Ranges":   {func(*finding) {}, true},
		"no cache":           {func(f *finding) { f.conf = "" }, false},
		"no range":           {func(f *finding) { f.request.headers = nil }, false},
		"already served":     {func(f *finding) { f.request.response.headers = []string{"Accept-Ranges: bytes"} }, false},
		"the same status":    {func(f *finding) { f.referenceStatus = "206" }, false},
		"the upstream's own": {func(f *finding) { f.what = "upstream" }, false},
	} {
		q := &request{headers: []string{"Range: bytes=0-4"}, response: response{status: 200, framing: "length"}}
		f := finding{conf: "proxy_cache CACHE;", difference: difference{request: q, what: "body", referenceStatus: "200", weirStatus: "206"}}
		c.edit(&f)
		if got := servesRemovedRange(f); got != c.want {
			t.Errorf("%s: matches is %t", name, got)
		}
	}
}
