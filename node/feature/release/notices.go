package release

import (
	"fmt"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/history"
)

// The kinds of problems and notices.
const (
	KindCanaryRelease = "release"
)

var problemKinds = admin.ProblemKinds{
	KindCanaryRelease: {
		Severity:  admin.Notice,
		Component: "upstream",
		Action:    `"weir release status" compares the canary with the stable upstream and lists all decisions`,
	},
}

// Problems implements admin.Feature. It warns of each promoted release whose canary has left this node's configuration.
func (svc *Service) Problems() (list []admin.Problem) {
	for _, r := range svc.Releases() {
		isDropped := r.State == Promoted && svc.controller.permanenceOf(r) == canaryDropped
		if !isDropped || !svc.cluster.SelfCapabilities().Has(capability.RunsCurrentVersion) {
			continue
		}
		text := fmt.Sprintf("%s is promoted, but its clients are back on %s", r.Name(), r.Upstream)
		p := problemKinds.New(KindCanaryRelease, r.Upstream, text, missingUpstreamText(r.To), "dropped")
		p.Severity = admin.Warning
		p.Action = fmt.Sprintf(`restore upstream %s or copy its servers to %s; "weir release abort %[2]s" accepts the present servers`, r.To, r.Upstream)
		list = append(list, p)
	}
	return list
}

// ReplicatedNotices implements admin.NoticeSource. It returns a notice for each active canary release, and for each one rolled
// back in the last day and not followed by another.
func (svc *Service) ReplicatedNotices() (list []admin.Problem) {
	seen := map[string]bool{}
	for _, r := range svc.Releases() {
		last := r.LastLogEntry()
		text := ""
		switch {
		case seen[r.Upstream]:
		case r.IsDraining() && r.State == Running:
			text = fmt.Sprintf("%s is waiting until %s is idle", r.Name(), r.Upstream)
		case r.InProgress():
			text = fmt.Sprintf("%s is %s at step %d of %d", r.Name(), r.State, r.Step, len(r.Steps))
		case r.State == Promoted:
			text = r.Name() + " is not yet permanent in the configuration"
		case r.State == RolledBack && time.Since(last.Time) < history.MaxRetention:
			text = r.Name() + " failed"
		}
		seen[r.Upstream] = true
		if text != "" {
			p := problemKinds.New(KindCanaryRelease, r.Upstream, text, last.Text)
			p.Since = last.Time
			list = append(list, p)
		}
	}
	return list
}

// ReplicatedEvents implements history.EventSource.
func (svc *Service) ReplicatedEvents(int) (list []history.Event) {
	for _, r := range svc.Releases() {
		for _, rec := range r.Log {
			e := history.Event{
				Time:     rec.Time,
				Kind:     history.CanaryReleaseEvent,
				Severity: "info",
				Object:   r.Upstream,
				Text:     r.Name() + ": " + rec.Text,
				Nodes:    []string{},
			}
			if rec.State == RolledBack {
				e.Severity = string(admin.Warning)
			}
			list = append(list, e)
		}
	}
	return list
}
