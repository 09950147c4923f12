package monitor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/certs"
)

// problemLog holds the problems whose start is in the error log and whose end is not, by ID.
type problemLog map[string]admin.Problem

// update returns the messages for the problems that have begun, changed their severity or ended. settled is as for
// problemTracker.update.
func (l problemLog) update(now time.Time, problems []admin.Problem, settled bool) (messages []string) {
	current := map[string]bool{}
	for _, p := range problems {
		if p.Severity == admin.Notice || current[p.ID] || (!settled && isNormalAtStartup(&p)) {
			continue
		}
		current[p.ID] = true
		logged, isLogged := l[p.ID]
		switch {
		case !isLogged:
			messages = append(messages, fmt.Sprintf("health problem began (%s, %s): %s", p.Kind, p.Severity, p.Description()))
			logged = p
			logged.Since = now
		case logged.Severity != p.Severity:
			messages = append(messages, fmt.Sprintf("health problem changed (%s, %s): %s", p.Kind, p.Severity, p.Description()))
			logged.Severity = p.Severity
		}
		l[p.ID] = logged
	}
	for _, id := range slices.Sorted(maps.Keys(l)) {
		if settled && !current[id] {
			p := l[id]
			messages = append(messages, fmt.Sprintf("health problem ended (%s, after %v): %s", p.Kind, now.Sub(p.Since).Round(time.Second), p.Text))
			delete(l, id)
		}
	}
	return messages
}

// StopProblemLog is called when the node begins to shut down, which would otherwise be logged as a problem.
func (svc *Service) StopProblemLog() { svc.isProblemLogStopped.Store(true) }

// logHealth writes messages at the least severe level that error_log shows by default.
func (svc *Service) logHealth(messages []string) {
	if svc.isProblemLogStopped.Load() || svc.cluster.Context().Err() != nil { // the latter once a new process has taken over
		return
	}
	for _, message := range messages {
		svc.env.Log.Log(errorlog.Error, 0, message)
	}
}

// summaryInterval is how often one node of a small cluster computes the health summary without being asked. Only that finds nodes that
// are out of sync, and the differences between the nodes' reports.
const summaryInterval = 30 * time.Second

// compareNodes runs the checks that wait for other nodes, and so must not delay the observer, until ctx is done.
func (svc *Service) compareNodes(ctx context.Context) {
	if svc.cluster.Config() == nil {
		return
	}
	logged := problemLog{}
	lastSummary := time.Now()
	for awaitNextSecond(ctx, archiveDelay) {
		svc.upstreams.askNeighbors(func(suspects []serverRef) [][]comparisons {
			ids := svc.cluster.Neighbors()
			neighbors := slices.DeleteFunc(svc.env.AliveNodes(), func(n admin.Node) bool { return !slices.Contains(ids, n.ID) })
			responses, _ := svc.attemptsQuery.All(ctx, neighbors, suspects)
			return responses
		})
		interval := summaryInterval * time.Duration(1+svc.cluster.NumAliveNodes()/nodesPerObservedSecond)
		if time.Since(lastSummary) < interval || svc.cluster.IsConverging() {
			continue
		}
		lastSummary = time.Now()
		if alive := svc.env.AliveNodes(); len(logged) > 0 || (len(alive) > 1 && overviewCollector(alive).Self) {
			differences := slices.DeleteFunc(svc.Health(ctx).Problems, func(p admin.Problem) bool {
				return p.Kind != KindClockSkew && p.Kind != certs.KindOutdatedCertificate
			})
			svc.logHealth(logged.update(time.Now(), differences, ctx.Err() == nil))
		}
	}
}
