package roll

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/feature/rolls/rollreport"
)

// reporter remembers what the cluster knows of the roll.
type reporter struct {
	// isStarted is set once the roll has a server. One that loses a race with another must not replace that one's report.
	isStarted bool
	isRefused bool // the cluster or the caller's token does not allow reports
	sent      rollreport.Report
}

func (r *roller) currentReport() rollreport.Report {
	report := rollreport.Report{ID: r.id, Upstreams: r.upstreams, State: rollreport.Running, CloseOverMS: r.closeOver().Milliseconds()}
	for _, u := range r.orderedUnits() {
		report.Servers = append(report.Servers, rollreport.Server{Addresses: u.addresses(), Phase: u.phase, Reason: u.reason})
	}
	return report
}

// orderedUnits returns all units in the order of restart.
func (r *roller) orderedUnits() []*unit {
	if r.isReverting {
		return r.units
	}
	isPending := map[*unit]bool{}
	for _, u := range r.pending {
		isPending[u] = true
	}
	return append(slices.DeleteFunc(slices.Clone(r.units), func(u *unit) bool { return isPending[u] }), r.pending...)
}

func (r *roller) send(ctx context.Context, report rollreport.Report) error {
	ctx, cancel := context.WithTimeout(ctx, cleanupTimeout) // the polls must go on
	defer cancel()
	err := r.cluster.PutReport(ctx, r.Upstream, report)
	if err == nil {
		r.reporter.sent = report
	}
	return err
}

// requireReports sends the first report early if an option depends on reports, so that the roll can fail before it changes a server.
func (r *roller) requireReports(ctx context.Context) error {
	if r.CloseAfter == nil || r.reporter.sent.ID != "" {
		return nil
	}
	if err := r.send(ctx, r.currentReport()); err != nil {
		return fmt.Errorf("nothing was changed: --close-after needs the cluster to accept the roll's reports: %w", err)
	}
	r.reporter.isStarted = true
	return nil
}

// reportProgress sends a report if anything has changed. After a temporary error, the next call tries again.
func (r *roller) reportProgress(ctx context.Context) {
	if !r.reporter.isStarted || r.reporter.isRefused {
		return
	}
	if report := r.currentReport(); !reflect.DeepEqual(report, r.reporter.sent) {
		err := r.send(ctx, report)
		r.reporter.isRefused = err != nil && !isTemporary(err) && r.reporter.sent.ID == ""
	}
}

// reportEnd sends the last report. Without it, the cluster would warn of an abandoned roll.
func (r *roller) reportEnd(ctx context.Context, failure error) {
	hasNothingLeft := failure == nil && r.Resume
	if r.reporter.isRefused || !(r.reporter.isStarted || hasNothingLeft) {
		return
	}
	report := r.currentReport()
	report.State = rollreport.Succeeded
	if failure != nil {
		report.State = rollreport.Failed
		report.Reason = failure.Error()
	}
	deadline := time.Now().Add(cleanupTimeout)
	for isTemporary(r.send(ctx, report)) && time.Now().Before(deadline) {
		time.Sleep(pollInterval)
	}
}
