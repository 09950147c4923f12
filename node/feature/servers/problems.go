package servers

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/admin"
)

// The kinds of problems and notices.
const (
	KindUpstreamDown          = "upstream_down"
	KindUpstreamUnreachable   = "upstream_unreachable"
	KindServerFailing         = "server_failing"
	KindServerDraining        = "server_draining"
	KindServerUnresolved      = "unresolved"
	KindDiscoveryFailing      = "discovery"
	KindRuntimeOverride       = "override"
	KindRetryBudgetExhausted  = "retry_budget"
	kindDiscoveryDisagreement = "discovery_disagreement"
	kindDiscoveryFlapping     = "discovery_flapping"
	KindStickyMiss            = "sticky_miss"
	KindStickyNotReturned     = "sticky_not_returned"
	KindOutdatedAddress       = "outdated_address"
	kindTooFewHealthy         = "too_few_healthy"
	kindTooManyHealthy        = "too_many_healthy"
	kindNoHealthCheck         = "no_health_check"
)

var problemKinds = admin.ProblemKinds{
	KindUpstreamDown: {
		Severity:  admin.Critical,
		Component: "upstream",
		Action:    `restore a server or add one; "weir upstream list" shows the state of each`,
	},
	KindServerFailing: {
		Severity:  admin.Warning,
		Component: "upstream",
		Action:    "check the application on the server and the network path to it; weir uses it again when it recovers",
	},
	kindTooFewHealthy: {
		Severity:  admin.Warning,
		Component: "upstream",
		Action:    `restore a server or add one; "weir upstream list" shows the state of each`,
	},
	kindTooManyHealthy: {
		Severity:  admin.Warning,
		Component: "upstream",
		Action:    `check the role of each server, because all that pass receive clients; if that is intended, add "or_more" to "expect_healthy"`,
	},
	kindNoHealthCheck: {
		Severity:  admin.Notice,
		Component: "upstream",
		Action:    `add "health_check" to the upstream, or remove "expect_healthy"`,
	},
	KindServerDraining: {
		Severity:  admin.Notice,
		Component: "upstream",
		Action:    `"weir upstream up UPSTREAM SERVER" returns a server to service`,
	},
	KindServerUnresolved: {
		Severity:  admin.Warning,
		Component: "upstream",
		Action:    `check the server's name and the "resolver" directive`,
	},
	KindDiscoveryFailing: {
		Severity:  admin.Warning,
		Component: "upstream",
		Action:    "check the name servers; the last known servers stay in use",
	},
	kindDiscoveryDisagreement: {
		Severity:  admin.Warning,
		Component: "upstream",
		Action:    "check the name servers or the registry that these nodes use; a server is removed only when two nodes do not find it",
	},
	kindDiscoveryFlapping: {
		Severity:  admin.Warning,
		Component: "upstream",
		Action:    `make every answer list all servers, or add "drain_removed" to an upstream with "sticky"`,
	},
	KindRuntimeOverride: {
		Severity:  admin.Notice,
		Component: "upstream",
		Action:    ResetOverridesHint,
	},
	KindStickyMiss: {
		Severity:  admin.Notice,
		Component: "upstream",
	},
	KindStickyNotReturned: {
		Severity:  admin.Notice,
		Component: "upstream",
	},
	KindOutdatedAddress: {
		Severity:  admin.Notice,
		Component: "upstream",
	},
	KindRetryBudgetExhausted: {
		Severity:  admin.Warning,
		Component: "upstream",
		Action:    `run "weir requests" to see why attempts fail; "retry_budget" sets the limit`,
	},
}

// Problems implements admin.Feature.
func (svc *Service) Problems() []admin.Problem {
	upstreams := svc.upstreamHealth()
	unexpected := svc.checkExpectations(upstreams)
	list := append(findProblems(upstreams, svc.pools.DNSProblems()), unexpected...)
	for i, p := range list {
		if p.Kind != kindDiscoveryFlapping {
			continue
		}
		if u, ok := svc.balancer.UpstreamServers(config.UpstreamKey(p.Object)); ok && u.Config.Sticky.Kind == config.NotSticky {
			list[i].Severity = admin.Notice // there is no session to lose
		}
	}
	addressNotices := svc.checkAddresses(list)
	svc.ExplainOutdatedAddresses(list)
	return slices.Concat(list, addressNotices, svc.stickyMissProblems(), svc.unreturnedSessionProblems())
}

// FailingServer returns the address of the server that p reports as failing, or "" if p is not about one failing server.
func FailingServer(p *admin.Problem) string {
	if address, found := strings.CutPrefix(p.ID, KindServerFailing+"/"+p.Object+"/"); found {
		return address
	}
	return ""
}

// upstreamHealth is what the health summary needs to know about an upstream. It omits the healthy peers, of which there
// may be thousands.
type upstreamHealth struct {
	name                     string
	peerCount                int
	unavailablePeers         []Peer
	unresolvedNames          []string
	unresolvedLines          []upstream.Server
	retryBudgetExhaustedText string          // description of the retry counts if the retry budget is exhausted, or ""
	emptyDiscoveryServices   map[string]bool // the unresolvedNames that are Consul or Kubernetes services
	hasEnoughHealthy         bool            // expect_healthy makes the unhealthy peers no problem
}

// upstreamHealth returns the state of the upstreams that may have a problem.
func (svc *Service) upstreamHealth() (list []upstreamHealth) {
	for _, key := range svc.balancer.DegradedUpstreams() {
		h := upstreamHealth{name: string(key), peerCount: svc.countListedPeers(key), unavailablePeers: svc.unavailablePeers(key)}
		h.unavailablePeers = slices.DeleteFunc(h.unavailablePeers, func(p Peer) bool { return p.Reason == unlistedReason })
		h.unresolvedLines = svc.balancer.UnresolvedServers(key)
		h.unresolvedNames, h.emptyDiscoveryServices = namesOf(h.unresolvedLines)
		if budget := svc.balancer.RetryBudget(key); budget != nil {
			if text, exhausted := budget.Status(); exhausted {
				h.retryBudgetExhaustedText = text
			}
		}
		list = append(list, h)
	}
	return list
}

// namesOf returns the names of server lines, and which of them use a discovery provider.
func namesOf(lines []upstream.Server) (names []string, services map[string]bool) {
	services = map[string]bool{}
	for _, s := range lines {
		names = append(names, s.Name)
		services[s.Name] = !s.DNSQuery.Discovery.IsZero()
	}
	return names, services
}

// problemList collects problems.
type problemList []admin.Problem

// add appends a problem and returns a pointer to it, which is valid until the next call.
func (l *problemList) add(kind, object, text, cause string, parts ...string) *admin.Problem {
	*l = append(*l, problemKinds.New(kind, object, text, cause, parts...))
	return &(*l)[len(*l)-1]
}

func findProblems(upstreams []upstreamHealth, dnsProblems []string) []admin.Problem {
	var l problemList
	for i := range upstreams {
		l.checkUpstream(&upstreams[i])
	}
	for _, text := range dnsProblems {
		l.addDiscoveryProblem(text)
	}
	return l
}

// addDiscoveryProblem adds the problem that an element of poolsync.Service.DNSProblems describes.
func (l *problemList) addDiscoveryProblem(text string) {
	upstream, text, _ := strings.Cut(text, ": ")
	what, cause, found := strings.Cut(text, ": ")
	if !found {
		what, cause, _ = strings.Cut(text, "; ")
	}
	lookup, _, _ := strings.Cut(what, " on ") // strip the varying " on NODES" suffix, so that the problem ID stays stable
	kind := KindDiscoveryFailing
	switch {
	case strings.HasSuffix(what, " differ between nodes"):
		kind = kindDiscoveryDisagreement
	case strings.HasSuffix(what, " keeps changing"):
		kind = kindDiscoveryFlapping
	}
	p := l.add(kind, upstream, upstream+": "+what, cause, lookup)
	if kind == KindDiscoveryFailing && strings.Contains(what, "(discovery=") {
		p.Action = `check Consul or Kubernetes, and the "discovery" block; the last known servers stay in use`
	}
}

// maxServersListed is how many of an upstream's servers in the same state the health summary lists individually. If
// there are more, it reports them as one problem.
const maxServersListed = 10

func (l *problemList) checkUpstream(u *upstreamHealth) {
	var failing, draining []Peer
	for _, p := range u.unavailablePeers {
		switch p.State {
		case "unavail", "ejected", "unhealthy":
			if p.State != "unhealthy" || !u.hasEnoughHealthy {
				failing = append(failing, p)
			}
		case "draining":
			if p.Reason == terminatingReason {
				continue // a terminating Kubernetes endpoint is normal in a rolling update and needs no operator action
			}
			if p.Reason != drainedByCheckReason {
				p.Reason = "it receives only requests of existing sessions"
			}
			draining = append(draining, p)
		}
	}
	l.addPeerProblems(KindServerFailing, u, failing, "failing")
	l.addPeerProblems(KindServerDraining, u, draining, "draining")
	if u.retryBudgetExhaustedText != "" {
		l.add(KindRetryBudgetExhausted, u.name, u.name+": retry budget exhausted", u.retryBudgetExhaustedText)
	}
	for _, name := range u.unresolvedNames {
		if u.emptyDiscoveryServices[name] {
			f := l.add(KindServerUnresolved, u.name, u.name+": "+name+" has no servers",
				"the upstream's discovery provider has returned no ready instance", name)
			f.Action = "check the service's name and the health of its instances"
		} else {
			l.add(KindServerUnresolved, u.name, fmt.Sprintf("%s: %s is not resolved yet", u.name, name), "DNS has returned no address for it", name)
		}
	}
	if len(u.unavailablePeers) < u.peerCount || u.peerCount+len(u.unresolvedNames) == 0 {
		return
	}
	f := l.add(KindUpstreamDown, u.name, u.name+": no server is up", "")
	switch {
	case len(failing) > 0:
		f.Cause = fmt.Sprintf("%d of %d servers are failing", len(failing), u.peerCount)
	case len(u.unresolvedNames) > 0:
		f.Cause = upstream.UnresolvedCause(u.unresolvedLines)
	case slices.ContainsFunc(u.unavailablePeers, func(p Peer) bool { return p.State == "checking" }):
		f.Cause = "the servers have not passed their first health check yet"
	default: // an operator took all servers out, as in a blue-green deployment; package monitor reports any resulting 5xx
		f.Cause = "all servers are drained or marked down"
		f.Severity = admin.Notice
	}
}

// addPeerProblems adds a health problem for each peer in list, or a single one if there are many.
func (l *problemList) addPeerProblems(kind string, u *upstreamHealth, list []Peer, adjective string) {
	if len(list) > maxServersListed {
		text := fmt.Sprintf("%s: %d of %d servers are %s", u.name, len(list), u.peerCount, adjective)
		addFailedAttemptsHint(l.add(kind, u.name, text, "for example "+list[0].Addr+": "+list[0].Reason), &list[0])
		return
	}
	for _, p := range list {
		f := l.add(kind, u.name, u.name+": "+p.Addr+" is "+p.State, cmp.Or(p.Reason, "health checks fail"), p.Addr)
		f.Since = p.Since
		addFailedAttemptsHint(f, &p)
	}
}

// addFailedAttemptsHint extends the action for a peer whose reason does not say why its requests fail.
func addFailedAttemptsHint(problem *admin.Problem, p *Peer) {
	if p.Reason == maxFailsReason || p.State == upstream.StateEjected.String() {
		problem.Action = FailedAttemptsHint(problem.Object) + "; weir uses the server again when it recovers"
	}
}

// FailedAttemptsHint tells the operator where to find the errors of the upstream with the given key.
func FailedAttemptsHint(key string) string {
	if protocol, _ := config.UpstreamKey(key).Split(); protocol == "stream" {
		return "check the error log for the cause of each failed connection"
	}
	return `run "weir requests --upstream ` + key + `" to see the error of each failed attempt`
}

// maxOverridesListed limits how many runtime server changes the health summary lists: automation may have added
// thousands of servers.
const maxOverridesListed = 50

// ReplicatedNotices implements admin.NoticeSource. It returns a notice for each runtime change that overrides the configuration.
func (svc *Service) ReplicatedNotices() (list []admin.Problem) {
	overrides := slices.DeleteFunc(svc.overrides(), func(o Override) bool { return o.Inactive })
	if len(overrides) == 0 {
		return nil
	}
	changes := svc.cluster.Raft().History()
	last := map[string]*state.HistoryEntry{}
	for i := range changes {
		for _, s := range changes[i].Servers {
			last[FormatServerID(s.ID)] = &changes[i]
		}
	}
	for _, o := range overrides[:min(len(overrides), maxOverridesListed)] {
		p := problemKinds.New(KindRuntimeOverride, o.Upstream, o.String(), "changed at runtime", o.Server)
		if c := last[o.ID]; c != nil {
			p.Since = time.UnixMilli(c.At)
			p.Cause = strings.TrimSuffix("changed by "+c.Actor+": "+c.Reason, ": ")
		}
		list = append(list, p)
	}
	if more := len(overrides) - len(list); more > 0 {
		list = append(list, problemKinds.New(KindRuntimeOverride, "", fmt.Sprint(more, " more servers have runtime changes"), `"weir upstream list" shows all`))
	}
	return list
}
