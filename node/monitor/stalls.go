package monitor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/lb/activity"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
)

// stallWatch finds the servers that leave requests unanswered, long before those time out. It is safe for concurrent use.
//
// A quiet server with open long polls looks just like a frozen one, so waiting requests alone are a notice. A warning needs evidence
// that they should have been answered; see stallEvidence. Each node judges by its own HTTP requests.
type stallWatch struct {
	visitWaits    func(func(activity.ServerWait))
	hangingProbes func(upstream string) map[string]bool
	topRows       func() []stats.TopRow
	// lastAnswers returns when each server of an upstream has last answered a request. It omits those that are out of service.
	lastAnswers func(now time.Time, upstream string) map[string]time.Time

	mu        sync.Mutex
	paths     pathKnowledge
	abandoned []unansweredWaits
	stalls    map[serverRef]stall
}

// stall is a reported stall, or one that has recently ended.
type stall struct {
	silentSince time.Time
	evidence    stallEvidence
	lastSeen    time.Time
}

// stallEvidence says why the requests at a silent server are no long polls. It is empty if they may be.
type stallEvidence string

const (
	checkHangs      stallEvidence = "its health check hangs too"
	connectionHangs stallEvidence = "it accepts no connection"
	peersAnswer     stallEvidence = "other servers answer"
	usuallyFast     stallEvidence = "such requests are usually answered at once"
)

// explains reports whether a late answer is due to the stall. In doubt it counts as a long poll, so that no false warning recurs.
func (e stallEvidence) explains(late *activity.ServerWait) bool {
	return e == checkHangs || e == connectionHangs || (e == peersAnswer && !late.HasQuery)
}

const (
	// minStallTime is how long a server must have left requests unanswered.
	minStallTime = 5 * time.Second
	// minUnanswered is the number of requests below which nothing is reported without evidence from outside them.
	minUnanswered = 3
	// abandonedReportTime is how long a request counts after its client has given up.
	abandonedReportTime = 15 * time.Second
	// maxWaitGroups bounds the memory if each request has a path of its own.
	maxWaitGroups = 2000
)

// unansweredWaits are requests for one path that wait for one server, or whose clients have given up.
type unansweredWaits struct {
	activity.ServerWait // with the longest Duration
	count               int
	seenAt              time.Time
}

func (u *unansweredWaits) began() time.Time { return u.seenAt.Add(-u.Duration) }

// check returns the current problems and notices.
func (w *stallWatch) check(now time.Time) (list []admin.Problem) {
	w.mu.Lock()
	defer w.mu.Unlock()
	unanswered := w.collect(now)
	w.paths.update(now, unanswered, w.topRows)
	byUpstream := map[string][]unansweredWaits{}
	for _, u := range unanswered {
		byUpstream[u.Upstream] = append(byUpstream[u.Upstream], u)
	}
	for _, key := range slices.Sorted(maps.Keys(byUpstream)) {
		list = append(list, w.checkUpstream(now, key, byUpstream[key])...)
	}
	maps.DeleteFunc(w.stalls, func(_ serverRef, s stall) bool { return now.Sub(s.lastSeen) > abandonedReportTime })
	return list
}

// collect learns from the waits that have ended, and returns the unanswered ones. w.mu must be held.
func (w *stallWatch) collect(now time.Time) []unansweredWaits {
	groups := map[activity.ServerWait]unansweredWaits{}
	w.visitWaits(func(wait activity.ServerWait) {
		if wait.Outcome == activity.Answered {
			if !w.stalls[serverRef{Upstream: wait.Upstream, Addr: wait.Addr}].evidence.explains(&wait) {
				w.paths.recordAnswer(now, &wait)
			}
			return
		}
		key := wait
		key.Duration = 0
		group, found := groups[key]
		if found || len(groups) < maxWaitGroups {
			wait.Duration = max(wait.Duration, group.Duration)
			groups[key] = unansweredWaits{ServerWait: wait, count: group.count + 1, seenAt: now}
		}
	})
	w.abandoned = slices.DeleteFunc(w.abandoned, func(u unansweredWaits) bool { return now.Sub(u.seenAt) > abandonedReportTime })
	var waiting []unansweredWaits
	for _, u := range groups {
		if u.Outcome == activity.StillWaiting {
			waiting = append(waiting, u)
		} else if len(w.abandoned) < maxWaitGroups {
			w.abandoned = append(w.abandoned, u)
		}
	}
	return append(waiting, w.abandoned...)
}

// upstreamWaits is what one check knows of an upstream.
type upstreamWaits struct {
	now        time.Time
	lastAnswer map[string]time.Time
	byServer   map[string][]unansweredWaits
	probeHangs map[string]bool // for the servers that this node checks
	paths      *pathKnowledge
}

func (w *stallWatch) checkUpstream(now time.Time, key string, unanswered []unansweredWaits) (list []admin.Problem) {
	u := upstreamWaits{
		now:        now,
		lastAnswer: w.lastAnswers(now, key),
		byServer:   map[string][]unansweredWaits{},
		probeHangs: w.hangingProbes(key),
		paths:      &w.paths,
	}
	for _, waits := range unanswered {
		u.byServer[waits.Addr] = append(u.byServer[waits.Addr], waits)
	}
	var unusual []unansweredWaits
	for _, addr := range slices.Sorted(maps.Keys(u.byServer)) {
		ref := serverRef{Upstream: key, Addr: addr}
		if s, isStalled := w.updateStall(ref, &u); !isStalled {
			unusual = append(unusual, u.unusualWaits(addr)...)
		} else if len(list) < maxServersJudged {
			cause := fmt.Sprintf("it has answered nothing for %v, %s; %s", wholeSeconds(now.Sub(s.silentSince)), describeWaits(u.byServer[addr]), s.evidence)
			list = append(list, problemKinds.New(kindServerStalled, key, key+": "+addr+" does not respond", cause, addr))
		}
	}
	if countWaits(unusual) >= minUnanswered {
		list = append(list, waitingNotice(key, unusual))
	}
	return list
}

// updateStall reports whether a server is stalled. A stall lasts until the server answers, or nobody waits for it.
func (w *stallWatch) updateStall(ref serverRef, u *upstreamWaits) (s stall, isStalled bool) {
	silentSince, isSilent := u.silence(ref.Addr)
	if !isSilent {
		return s, false
	}
	s, found := w.stalls[ref]
	if !found || u.lastAnswer[ref.Addr].After(s.silentSince) {
		s = stall{silentSince: silentSince, evidence: u.findEvidence(ref.Addr, silentSince)}
	}
	if s.evidence == "" {
		return s, false
	}
	s.lastSeen = u.now
	if w.stalls == nil {
		w.stalls = map[serverRef]stall{}
	}
	w.stalls[ref] = s
	return s, true
}

// silence returns since when a server in service has had requests and answered none, and whether that is long.
func (u *upstreamWaits) silence(addr string) (since time.Time, isLong bool) {
	lastAnswer, isInService := u.lastAnswer[addr]
	since = u.now
	for _, w := range u.byServer[addr] {
		if w.seenAt.After(lastAnswer) && w.began().Before(since) {
			since = w.began()
		}
	}
	if lastAnswer.After(since) {
		since = lastAnswer
	}
	return since, isInService && u.now.Sub(since) >= minStallTime
}

func (u *upstreamWaits) findEvidence(addr string, silentSince time.Time) stallEvidence {
	waits := u.byServer[addr]
	probeHangs, isChecked := u.probeHangs[addr]
	if probeHangs {
		return checkHangs
	}
	if slices.ContainsFunc(waits, func(w unansweredWaits) bool { return w.IsConnecting && w.seenAt.After(silentSince) }) {
		return connectionHangs
	}
	// A long poll may be answered at once at times, but its clients also wait at the servers that work.
	hasAnsweringPeer := false
	waitsAtPeer := map[activity.PathID]bool{}
	for peer, at := range u.lastAnswer {
		if peer != addr && !at.Before(silentSince.Add(-activity.LongWait)) && !u.isSilent(peer) {
			hasAnsweringPeer = true
			for _, w := range u.byServer[peer] {
				waitsAtPeer[w.Path] = true
			}
		}
	}
	total := countWaits(waits)
	var onFastPaths, onProvenPaths int
	for _, w := range waits {
		usual := u.paths.usual[w.Path]
		if usual.isFast() && !waitsAtPeer[w.Path] {
			onFastPaths += w.count
			if usual.isProvenFor(total) && !w.HasQuery { // nearly all long polls have a cursor or a session ID there
				onProvenPaths += w.count
			}
		}
	}
	switch {
	case hasAnsweringPeer && onFastPaths >= minUnanswered:
		return peersAnswer
	case !isChecked && onProvenPaths >= minUnanswered:
		return usuallyFast
	}
	return ""
}

func (u *upstreamWaits) isSilent(addr string) bool {
	_, isLong := u.silence(addr)
	return isLong
}

// unusualWaits returns the waits at a server that are worth a notice.
func (u *upstreamWaits) unusualWaits(addr string) (list []unansweredWaits) {
	isSilent := u.isSilent(addr)
	for _, w := range u.byServer[addr] {
		usual := u.paths.usual[w.Path]
		var isUnusual bool
		switch {
		case w.Outcome == activity.StillWaiting && w.Duration < minStallTime:
		case isSilent:
			isUnusual = usual.isFast() || !u.paths.mayBeLongPoll(&w.ServerWait)
		default: // a few clients of a busy path always leave
			isUnusual = usual.isFast() && (w.Outcome == activity.StillWaiting || !usual.isProvenFor(2*w.count))
		}
		if isUnusual {
			list = append(list, w)
		}
	}
	return list
}

func waitingNotice(key string, waits []unansweredWaits) admin.Problem {
	worst := slices.MaxFunc(waits, func(a, b unansweredWaits) int {
		return cmp.Or(cmp.Compare(a.count, b.count), cmp.Compare(b.Addr, a.Addr), cmp.Compare(b.Location, a.Location))
	})
	cause := fmt.Sprintf("%s, such as at %s in location %s of server %s", describeWaits(waits), worst.Addr, worst.Location, worst.Server)
	return problemKinds.New(kindRequestsWaiting, key, key+": requests get no response", cause)
}

func countWaits(waits []unansweredWaits) (n int) {
	for _, w := range waits {
		n += w.count
	}
	return n
}

func describeWaits(waits []unansweredWaits) string {
	var waiting, abandoned int
	var longest time.Duration
	for _, w := range waits {
		if w.Outcome == activity.Abandoned {
			abandoned += w.count
		} else {
			waiting += w.count
			longest = max(longest, w.Duration)
		}
	}
	stillWaiting := fmt.Sprintf("%s waited for up to %v", countOf(waiting, "request has", "requests have"), wholeSeconds(longest))
	gaveUp := countOf(abandoned, "client has", "clients have") + " given up"
	switch {
	case abandoned == 0:
		return stillWaiting
	case waiting == 0:
		return gaveUp
	}
	return stillWaiting + " and " + gaveUp
}

func countOf(n int, singular, plural string) string {
	if n == 1 {
		return "1 " + singular
	}
	return fmt.Sprint(n, " ", plural)
}

func wholeSeconds(d time.Duration) time.Duration { return d.Truncate(time.Second) }
