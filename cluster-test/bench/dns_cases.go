package main

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// The figures of a dns case. The two times are those of the slowest task and, in a cluster, of the slowest node.
const (
	sentRequests     = "requests"
	failedRequests   = "failed"
	excessFailures   = "failed, minus the best peer's"
	slowestRequest   = "slowest request"
	sincePublication = "publication to first request"
	sinceStop        = "old task's stop to first request"
)

const (
	dnsClusterNodes = 3
	dnsClusterWeir  = "weir-3"
	longTTL         = 30 // seconds; from this TTL on, waiting for it to expire is too slow
)

// dnsCase is one replacement of all tasks of a service.
type dnsCase struct {
	benchCase
	server    nameServerKind
	ttl       int    // seconds
	allAtOnce bool   // instead of one by one
	valid     string // the parameter of "resolver", if any
}

// dnsCases returns the cases of the command "dns" in table order.
func dnsCases() (list []dnsCase) {
	kinds := nameServerKinds()
	for _, kind := range kinds {
		for _, ttl := range []int{1, 30, 600} {
			list = append(list, dnsCase{server: kind, ttl: ttl}, dnsCase{server: kind, ttl: ttl, allAtOnce: true})
		}
	}
	list = append(list, dnsCase{server: kinds[0], ttl: 30, valid: "1s"})
	for i, c := range list {
		list[i].benchCase = c.describe()
	}
	return list
}

// describe returns the name, the request and the goals of the case.
func (c dnsCase) describe() benchCase {
	way := "one by one"
	if c.allAtOnce {
		way = "all at once"
	}
	described := benchCase{
		name:        fmt.Sprintf("%s-%d-%s", c.server.name, c.ttl, strings.ReplaceAll(way, " ", "-")),
		description: fmt.Sprintf("tasks are replaced %s, with a TTL of %d s", way, c.ttl),
		path:        "/1k",
		goals:       []goal{{proxy: "weir", figure: excessFailures}, {proxy: dnsClusterWeir, figure: excessFailures}},
	}
	switch {
	case c.valid != "":
		described.name += "-valid"
		described.description += " and valid=" + c.valid
	case c.ttl >= longTTL:
		described.goals = append(described.goals,
			goal{proxy: "weir", figure: sinceStop, limit: 1}, goal{proxy: dnsClusterWeir, figure: sinceStop, limit: 3})
	}
	return described
}

// selectDNSCases returns the cases that match one of the comma-separated patterns, or all if there is none.
func selectDNSCases(patterns string) ([]dnsCase, error) {
	if patterns == "" {
		return dnsCases(), nil
	}
	chosen := map[string]bool{}
	for pattern := range strings.SplitSeq(patterns, ",") {
		found := false
		for _, c := range dnsCases() {
			if matches, _ := path.Match(pattern, c.name); matches { // a malformed pattern matches nothing
				chosen[c.name] = true
				found = true
			}
		}
		if !found {
			return nil, fmt.Errorf("unknown dns case %q; BENCH=list lists the cases", pattern)
		}
	}
	return slices.DeleteFunc(dnsCases(), func(c dnsCase) bool { return !chosen[c.name] }), nil
}

// addExcessFailures compares the failed requests in the rows of one case with those of the peer that has the fewest. It is a
// difference, because a ratio is undefined if no request fails.
func addExcessFailures(rows []row) {
	fewest, found := goal{figure: failedRequests, reference: fastestPeer}.referenceFigure(rows)
	for i, r := range rows {
		if own, ok := r.figure(failedRequests); ok && found {
			rows[i].figures = append(r.figures, figure{name: excessFailures, value: own.value - fewest.value})
		}
	}
}
