package admin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/canary"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/feature/release"
	"github.com/weir-lb/weir/node/history"
)

// rpcCanaryReport takes []canary.Plan and returns []release.Report.
const rpcCanaryReport = "release"

// canaryBaselinePeriod is how much of the stable upstream's recent traffic forms the initial baseline that a canary is
// compared with.
const canaryBaselinePeriod = 5 * time.Minute

func (svc *Service) setUpCanaryReleases() {
	svc.canaryController = release.NewController(release.Options{
		Store: svc.cluster.Store(), Balancer: svc.balancer, Log: svc.opts.Log, RecentUpstreamCounts: svc.recentTraffic,
		CollectReports: func(ctx context.Context, plans []canary.Plan) map[string][]release.Report {
			lists, coverage := queryCluster(ctx, svc, rpcCanaryReport, plans, func() []release.Report { return svc.canaryController.Report(plans) })
			byNode := map[string][]release.Report{}
			for i, node := range coverage.Nodes {
				byNode[node] = lists[i]
			}
			return byNode
		},
	})
	registerQueryHandler(svc, rpcCanaryReport, svc.canaryController.Report)
}

// ReleaseController returns the controller of canary releases. The caller runs it.
func (svc *Service) ReleaseController() *release.Controller { return svc.canaryController }

func (svc *Service) recentTraffic(ctx context.Context, upstream string) (sum stats.Counts) {
	w := history.NewWindow(time.Now().Truncate(time.Second), canaryBaselinePeriod)
	lists, _ := svc.queryHistories(ctx, w, stats.Key{Kind: stats.Upstream, Protocol: "http", Name: upstream})
	for _, list := range lists {
		for _, s := range list {
			for _, counts := range s.CountsByStep(w) {
				sum.Add(counts.Expand())
			}
		}
	}
	return sum
}

// Releases returns the active and the recent canary releases, newest first.
func (svc *Service) Releases(ctx context.Context) ([]release.Status, error) {
	list, err := svc.canaryController.Statuses(ctx)
	return list, svc.convertCanaryError(ctx, err)
}

// StartRelease starts a canary release.
func (svc *Service) StartRelease(ctx context.Context, w WriteOptions, spec release.Spec) (release.Status, error) {
	for _, name := range []string{spec.Upstream, spec.To} {
		if err := svc.checkHTTPUpstream(name); err != nil && name != "" {
			return release.Status{}, err
		}
	}
	limit, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	s, err := svc.canaryController.Start(limit, release.CommandOrigin{Actor: w.Actor, Reason: w.Reason, RequestID: w.RequestID}, spec)
	return s, svc.convertCanaryWriteError(ctx, w, err)
}

// ChangeRelease pauses, resumes, promotes or aborts the latest canary release of an upstream, as action specifies.
func (svc *Service) ChangeRelease(ctx context.Context, w WriteOptions, upstream, action string) (release.Status, error) {
	limit, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	s, err := svc.canaryController.ApplyAction(limit, release.CommandOrigin{Actor: w.Actor, Reason: w.Reason, RequestID: w.RequestID}, upstream, action)
	return s, svc.convertCanaryWriteError(ctx, w, err)
}

func (svc *Service) checkHTTPUpstream(name string) error {
	var known []string
	err := error(nil)
	for _, u := range svc.balancer.UpstreamConfigs() {
		switch {
		case !u.Stream && u.Name == name:
			return nil
		case !u.Stream:
			known = append(known, u.Name)
		case u.Name == name || u.Key() == config.UpstreamKey(name):
			err = Errorf(BadParameter, "upstream %q is in the stream block; releases need upstreams of the http block", name)
		}
	}
	if err == nil {
		err = UnknownUpstreamError(name, known)
	}
	return err
}

func (svc *Service) convertCanaryError(ctx context.Context, err error) error {
	if e, ok := errors.AsType[*release.Error](err); ok {
		return Errorf([...]ErrorCode{release.Invalid: BadParameter, release.NotFound: UpstreamNotFound, release.Conflict: Conflict}[e.Kind], "%s", e.Text)
	}
	return svc.toError(ctx, err, msgNotAccepted)
}

// convertCanaryWriteError converts the error of a canary release write. If the outcome is unknown, the result has the
// caller's request ID, so that the write can be retried safely.
func (svc *Service) convertCanaryWriteError(ctx context.Context, w WriteOptions, err error) error {
	if err = svc.convertCanaryError(ctx, err); CodeOf(err) == OutcomeUnknown {
		return &Error{Code: OutcomeUnknown, RequestID: w.RequestID, Text: "outcome unknown: no response from the Raft leader"}
	}
	return err
}

// canaryReleaseNotices returns a health notice for each active canary release, and for each one rolled back in the last day
// and not followed by another.
func (svc *Service) canaryReleaseNotices() (list []Problem) {
	seen := map[string]bool{}
	for _, r := range svc.canaryController.ApplyStoredReleases() {
		last, text := r.LastLogEntry(), ""
		switch {
		case seen[r.Upstream]:
		case r.InProgress():
			text = fmt.Sprintf("%s is %s at step %d of %d", r.Name(), r.State, r.Step, len(r.Steps))
		case r.State == release.Promoted:
			text = r.Name() + " is not yet permanent in the configuration"
		case r.State == release.RolledBack && time.Since(last.Time) < history.MaxRetention:
			text = r.Name() + " failed"
		}
		if seen[r.Upstream] = true; text != "" {
			p := newProblem(KindCanaryRelease, r.Upstream, text, last.Text)
			p.Since = last.Time
			list = append(list, p)
		}
	}
	return list
}

// canaryReleaseEvents returns the canary release events that match q. They are replicated, so no other node is queried.
func (svc *Service) canaryReleaseEvents(q EventQuery) (list []history.Event) {
	for _, r := range svc.canaryController.ApplyStoredReleases() {
		for _, rec := range r.Log {
			e := history.Event{Time: rec.Time, Kind: history.CanaryReleaseEvent, Severity: "info", Object: r.Upstream, Text: r.Name() + ": " + rec.Text, Nodes: []string{}}
			if rec.State == release.RolledBack {
				e.Severity = string(Warning)
			}
			if q.matches(&e) {
				list = append(list, e)
			}
		}
	}
	return list
}
