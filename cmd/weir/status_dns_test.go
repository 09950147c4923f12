package main

import (
	"testing"
	"time"

	"github.com/weir-lb/weir/node/control"
)

// TestStatusReportsDNS checks that a failing DNS lookup is a problem, although the last known servers are up.
func TestStatusReportsDNS(t *testing.T) {
	t.Parallel()
	const problem = "app: DNS lookup of app.example fails on lb1: 2: Server failure"
	r := statusReport{Status: control.Status{DNS: []string{problem}}}
	if r.findProblems(time.Now()); r.Well || len(r.Troubles) != 1 || r.Troubles[0].Text != problem {
		t.Errorf("%+v", r.Troubles)
	}
}
