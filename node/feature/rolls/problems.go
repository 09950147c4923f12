package rolls

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/rolls/rollreport"
	"github.com/weir-lb/weir/node/history"
)

// The kinds of problems and notices.
const (
	KindRoll          = "roll"
	KindRollAbandoned = "roll_abandoned"
	KindRollFailed    = "roll_failed"
)

var problemKinds = admin.ProblemKinds{
	KindRoll:          {Severity: admin.Notice, Component: "upstream", Action: `"weir events --kind roll" lists its steps`},
	KindRollAbandoned: {Severity: admin.Warning, Component: "upstream"},
	KindRollFailed:    {Severity: admin.Warning, Component: "upstream"},
}

// successNoticeTime is how long the health summary mentions a roll that has succeeded.
const successNoticeTime = 10 * time.Minute

// Problems implements admin.Feature. It warns of the servers that a roll has left out of service, unless another roll has begun.
func (svc *Service) Problems() (list []admin.Problem) {
	markers := svc.markers.of(svc.cluster.State())
	if len(markers) == 0 {
		return nil
	}
	docs := svc.documents()
	unfinished := svc.unfinishedRolls(docs)
	for _, key := range slices.Sorted(maps.Keys(markers)) {
		if svc.runningRollID(key, unfinished) != "" {
			continue
		}
		if p, found := problemOf(key, svc.serversOf(key, markers[key]), unfinished, lastRollOf(key, docs)); found {
			list = append(list, p)
		}
	}
	return list
}

// runningRollID returns the ID of a roll that is changing an upstream, or "".
func (svc *Service) runningRollID(key config.UpstreamKey, unfinished map[string]unfinishedRoll) string {
	for id, r := range unfinished {
		if slices.Contains(r.upstreams, key) && !svc.isAbandoned(id) {
			return id
		}
	}
	return ""
}

// lastRollOf returns the newest roll that names an upstream, or nil.
func lastRollOf(key config.UpstreamKey, docs map[config.UpstreamKey]*document) (last *document) {
	for _, d := range docs {
		if slices.Contains(d.Upstreams, string(key)) && (last == nil || d.UpdatedAt.After(last.UpdatedAt)) {
			last = d
		}
	}
	return last
}

// problemOf returns the problem with the marked servers of an upstream in which no roll is running. last may be nil.
func problemOf(key config.UpstreamKey, servers []markedServer, unfinished map[string]unfinishedRoll, last *document) (p admin.Problem, found bool) {
	var isReported bool // last is the roll that has left the servers
	isAbandoned := func(s markedServer) bool { return unfinished[s.rollID].upstreams != nil }
	if i := slices.IndexFunc(servers, isAbandoned); i >= 0 {
		isReported = last != nil && last.ID == servers[i].rollID
		cause := "the command of " + servers[i].Actor + " has ended or lost its connection, and has left " + statesText(servers)
		p = problemKinds.New(KindRollAbandoned, string(key), fmt.Sprintf("roll of %s was abandoned", key), cause)
	} else if slices.ContainsFunc(servers, func(s markedServer) bool { return s.State == state.AdminStateDown }) {
		isReported = last != nil && last.State == rollreport.Failed
		cause := "it has left " + statesText(servers)
		if isReported {
			cause = joinText("; ", cause, last.Reason)
		}
		p = problemKinds.New(KindRollFailed, string(key), fmt.Sprintf("roll of %s has failed", key), cause)
	} else {
		return p, false
	}
	p.Action = fmt.Sprintf(`repeat "weir upstream roll %s"`, key)
	if isReported {
		p.Action = fmt.Sprintf(`repeat "weir upstream roll %s", with --resume to skip the servers that are done`, last.Upstreams[0])
	}
	p.Action += fmt.Sprintf(`; or check each server and run "weir upstream up %s SERVER"`, key)
	if slices.ContainsFunc(servers, func(s markedServer) bool { return !s.isListed }) {
		p.Action += fmt.Sprintf(`, or "weir upstream reset %s SERVER" if it is gone for good`, key)
	}
	return p, true
}

// statesText returns a text such as "10.0.0.7:8080 down, 10.0.0.8:8080 draining".
func statesText(servers []markedServer) string {
	var texts []string
	for _, s := range servers {
		text := s.address + " draining"
		if s.State == state.AdminStateDown {
			text = s.address + " down"
		}
		if !s.isListed {
			text += " (discovery does not list it)"
		}
		texts = append(texts, text)
	}
	return listText(texts, ", ")
}

// ReplicatedNotices implements admin.NoticeSource. It returns a notice for each roll that is running or has recently ended.
func (svc *Service) ReplicatedNotices() (list []admin.Problem) {
	isMentioned := map[string]bool{}
	for _, p := range svc.Problems() {
		isMentioned[p.Object] = true
	}
	docs := svc.documents()
	unfinished := svc.unfinishedRolls(docs)
	for key, markers := range svc.markers.of(svc.cluster.State()) {
		id := svc.runningRollID(key, unfinished)
		if id == "" || !unfinished[id].reportedAt.IsZero() {
			continue
		}
		if servers := svc.serversOf(key, markers); len(servers) > 0 { // a roll that does not report
			isMentioned[string(key)] = true
			cause := "started by " + servers[0].Actor + "; it has " + statesText(servers)
			list = append(list, problemKinds.New(KindRoll, string(key), fmt.Sprintf("roll of %s is running", key), cause))
		}
	}
	for _, r := range svc.list() {
		if p, found := noticeOf(&r); found && !isMentioned[r.Upstream] {
			list = append(list, p)
		}
	}
	return list
}

func noticeOf(r *rollreport.Progress) (p admin.Problem, found bool) {
	text := "roll of " + r.Upstream
	cause := countText(r)
	since := r.UpdatedAt
	found = time.Since(since) < history.MaxRetention
	switch r.State {
	case rollreport.Running:
		var servers []string
		for _, s := range r.Current {
			servers = append(servers, serverText(s))
		}
		text += " is running"
		cause = joinText("; ", cause, listText(servers, ", ")) + "; started by " + r.Actor
		since = r.StartedAt
		found = true
	case rollreport.Succeeded:
		text += " has succeeded"
		found = time.Since(since) < successNoticeTime
	case rollreport.Abandoned:
		text += " was abandoned"
	default:
		text += " has failed"
		cause = joinText("; ", cause, r.Reason)
	}
	p = problemKinds.New(KindRoll, r.Upstream, text, cause)
	p.Since = since
	return p, found
}
