package notify

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/placement"
)

// sender observes and delivers like a channel, on a clock of its own.
type sender struct {
	seen     observation
	least    admin.Severity
	ledger   ledger
	observer observer
	limiter  runLimiter
	messages []*message
}

func newSender() *sender { return &sender{seen: observation{now: time.Unix(1e9, 0)}, ledger: ledger{}} }

// observe lets a period with the given problems pass.
func (s *sender) observe(period time.Duration, problems ...admin.Problem) {
	s.seen.health.Problems = problems
	for range period / pollInterval {
		s.seen.now = s.seen.now.Add(pollInterval)
		s.observer.update(s.ledger, &s.seen, cmp.Or(s.least, admin.Warning))
		if due := s.ledger.due(); len(due) > 0 && s.limiter.allow(s.seen.now) {
			m := &message{Cluster: "shop", Severity: admin.OK}
			s.ledger.markDelivered(due[:m.addRecords(due, s.observer.unrecorded)], s.seen.now)
			s.messages = append(s.messages, m)
		}
	}
}

// expect checks the summaries of the messages since its last call.
func (s *sender) expect(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	for _, m := range s.messages {
		got = append(got, strings.TrimPrefix(m.Summary, "[weir shop] "))
	}
	s.messages = nil
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func warning(id string) admin.Problem {
	kind, _, _ := strings.Cut(id, "/")
	return admin.Problem{ID: id, Kind: kind, Severity: admin.Warning, Component: "upstream", Object: "app", Text: id}
}

func critical(id string) admin.Problem {
	p := warning(id)
	p.Severity = admin.Critical
	return p
}

func TestBlipIsNotReportedUnlessItRepeats(t *testing.T) {
	t.Parallel()
	s := newSender()
	for range 3 {
		s.observe(12*time.Second, warning("a"))
		s.observe(time.Minute)
	}
	s.expect(t)
	for range 10 {
		s.observe(6*time.Second, warning("a"))
		s.observe(10 * time.Second)
	}
	s.expect(t, "warning: a")
}

func TestSeverityOnlyRises(t *testing.T) {
	t.Parallel()
	for least, want := range map[admin.Severity][]string{
		admin.Warning:  {"warning: a", "now critical: a", "resolved after 5m0s: a"},
		admin.Critical: {"critical: a", "resolved after 4m0s: a"},
	} {
		s := newSender()
		s.least = least
		for _, p := range []admin.Problem{warning("a"), critical("a"), warning("a"), critical("a"), warning("a")} {
			s.observe(time.Minute, p)
		}
		s.observe(time.Minute)
		s.expect(t, want...)
	}
}

func TestFlappingIsBoundedAndCounted(t *testing.T) {
	t.Parallel()
	s := newSender()
	const flaps = 60
	for range flaps {
		s.observe(20*time.Second, warning("a"))
		s.observe(34 * time.Second)
	}
	s.observe(2 * time.Minute)
	if limit := runBurst + int((flaps*54*time.Second+2*time.Minute)/runInterval); len(s.messages) > limit {
		t.Errorf("%d runs, want at most %d", len(s.messages), limit)
	}
	counted := 0
	last := eventEnd
	for _, m := range s.messages {
		for _, e := range m.Events {
			if e.Event == last {
				t.Fatalf("two events %q in a row", last)
			}
			last = e.Event
			if e.Event == eventStart {
				counted++
			}
		}
		counted += m.Events[0].Recurrences
	}
	if counted != flaps || last != eventEnd {
		t.Errorf("%d of %d failures are reported, and the last event is %q", counted, flaps, last)
	}
}

func TestLargeOutageIsSentInBatches(t *testing.T) {
	t.Parallel()
	var problems []admin.Problem
	for i := range maxRecords + 7 {
		problems = append(problems, warning(fmt.Sprint("a/", i)))
	}
	problems[99] = critical("z")
	problems[99].Cause = strings.Repeat("\x00", 1<<20)
	s := newSender()
	s.observe(30*time.Second, problems...)
	events := 0
	for _, m := range s.messages {
		events += len(m.Events)
		if in, err := m.input(); err != nil || in.Check() != nil || m.Pending != len(problems)-events {
			t.Fatalf("%d pending after %d events: %v, %v", m.Pending, events, err, in.Check())
		}
	}
	if first := s.messages[0]; events != maxRecords || first.Severity != admin.Critical || !strings.HasSuffix(first.Summary, "(and 5006 more)") {
		t.Errorf("%d events, beginning with %s", events, first.Summary)
	}
	s.observe(4*time.Minute, problems[maxRecords:]...)
	if r := s.ledger[problems[maxRecords].ID]; r.Reported == "" {
		t.Errorf("a problem that had no room is not reported later: %+v", r)
	}
}

func TestProblemThatCannotBeSeenDoesNotEnd(t *testing.T) {
	t.Parallel()
	disk := warning("low_disk_space/lb2")
	disk.Nodes = []string{"lb2"}
	s := newSender()
	s.observe(time.Minute, disk, warning("server_failing/app/s1"))
	s.expect(t, "warning: low_disk_space/lb2 (and 1 more)")
	s.seen.health.Missing = []admin.MissingNode{{Node: "lb2"}}
	s.observe(time.Minute, warning("server_failing/app"))
	s.expect(t, "warning: server_failing/app")
	s.seen.health.Missing = nil
	s.observe(time.Minute)
	s.expect(t, "resolved after 2m0s: low_disk_space/lb2 (and 2 more)")
}

func TestStaleLedgerDoesNotReviveProblem(t *testing.T) {
	t.Parallel()
	s := newSender()
	s.observe(time.Minute, warning("a"))
	stale := maps.Clone(s.ledger)
	s.seen.now = s.seen.now.Add(-time.Hour) // the clock of the next sender is behind
	s.observe(time.Minute)
	s.ledger.merge(stale, s.seen.now)
	stale.merge(s.ledger, s.seen.now)
	if r := s.ledger["a"]; r.isOngoing() || stale.digest() != s.ledger.digest() {
		t.Errorf("got %+v and %+v", s.ledger, stale)
	}
}

func TestSummaryIsOnePrintableLine(t *testing.T) {
	t.Parallel()
	s := newSender()
	s.observe(time.Minute, warning("a\r\nBcc: x\x7f\u2028\xff"))
	s.expect(t, "warning: a  Bcc: x???")
}

func TestUpgradeKeepsLedgerWithoutDataDirectory(t *testing.T) {
	t.Parallel()
	newService := func() *Service {
		s := &Service{file: durable.NewFile[savedLedgers](&durable.Dir{}, "none", 1)}
		s.ConfigChanged(&config.Config{Main: config.Main{Notifiers: []*config.Notifier{{Program: config.Program{Path: "/bin/mail"}}}}})
		return s
	}
	s := newSender()
	s.observe(time.Minute, warning("a"))
	old := newService()
	old.channels[0].merge(s.ledger)
	var state bytes.Buffer
	next := newService()
	if err := cmp.Or(old.Handover().Save(&state), next.Handover().Load(state.Bytes())); err != nil {
		t.Fatal(err)
	}
	next.restore(next.channels)
	s.ledger = next.channels[0].ledger
	s.observe(time.Minute, warning("a"))
	s.observe(time.Minute)
	s.expect(t, "warning: a", "resolved after 2m0s: a")
}

func TestOnlyNodeThatKeptAddressCausesReturn(t *testing.T) {
	t.Parallel()
	node := func(name string, addresses ...string) admin.Node {
		return admin.Node{NodeName: admin.NodeName{ID: name}, Self: name == "lb2", Alive: true, Ready: true, VirtualIPs: addresses}
	}
	const address = "10.0.0.9"
	unreachable := admin.Node{NodeName: admin.NodeName{ID: "lb1"}}
	for name, tt := range map[string]struct {
		afterRepair []admin.Node
		want        string
	}{
		"both hold it":         {[]admin.Node{node("lb1", address), node("lb2", address)}, "virtual IP 10.0.0.9 is back on node lb1"},
		"ARP has been faster":  {[]admin.Node{unreachable, node("lb2")}, "virtual IP 10.0.0.9 is back on node lb1"},
		"it returns by prefer": {[]admin.Node{node("lb1"), node("lb2", address)}, ""},
	} {
		now := time.Now()
		var w failoverWatch
		w.update(now, []admin.Node{node("lb1", address), node("lb2")}, nil)
		w.update(now, []admin.Node{unreachable, node("lb2", address)}, nil)
		w.update(now, tt.afterRepair, nil)
		w.update(now, []admin.Node{node("lb1", address), node("lb2")}, nil)
		l := ledger{}
		w.addReturnsTo(l, now)
		if got := l["virtual_ip_failover/10.0.0.9/lb2"].Problem.Text; got != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}

func TestOnlyMoveFromFailedHolderIsFailover(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		holder admin.Node
		claim  placement.Claim
		want   string
	}{
		"a crash":              {want: "node lb1 is unreachable"},
		"a fault":              {holder: admin.Node{Alive: true, NotReadyReason: "fails a check"}, want: "node lb1 fails a check"},
		"a lost link":          {admin.Node{Alive: true}, placement.Claim{LinkFailed: true}, "node lb1 has lost its link, or its hook has failed"},
		"a shutdown":           {holder: admin.Node{Stopped: true}},
		"a drain":              {holder: admin.Node{Alive: true, Draining: true}},
		"a preferred node":     {holder: admin.Node{Alive: true, Ready: true}},
		"a fault of a new run": {holder: admin.Node{Alive: true, Boot: 1, NotReadyReason: "fails a check"}},
	} {
		holding := func(name string) admin.Node {
			return admin.Node{NodeName: admin.NodeName{ID: name}, Alive: true, Ready: true, VirtualIPs: []string{"10.0.0.9"}}
		}
		now := time.Now()
		var w failoverWatch
		w.update(now, []admin.Node{holding("lb1")}, nil)
		w.update(now, []admin.Node{holding("lb2")}, nil)
		tt.holder.ID = "lb1"
		w.update(now.Add(time.Second), []admin.Node{tt.holder, holding("lb2")}, []placement.Node{{ID: "lb1", Claims: []placement.Claim{tt.claim}}})
		l := ledger{}
		w.addTo(l, now)
		if got := l["virtual_ip_failover/10.0.0.9/lb1"].Problem.Cause; got != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
		l.markDelivered(l.due(), now)
		w.addTo(l, now.Add(time.Minute))
		if len(l.due()) > 0 {
			t.Errorf("%s: reported twice", name)
		}
	}
}
