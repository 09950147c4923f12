package poolsync

import (
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
)

// digitRecords returns an answer with the server 10.0.0.N for each digit N.
func digitRecords(q state.DNSQuery, digits string) []config.Record {
	set := serverSet{}
	for _, digit := range digits {
		set[serverKey{addr: netip.MustParseAddrPort("10.0.0." + string(digit) + ":0")}] = serverAttributes{}
	}
	return set.records(q.Question)
}

// voteFixture runs the coordinators of the primary and the secondary resolver, which are named n1 and n2.
type voteFixture struct {
	t            *testing.T
	query        state.DNSQuery
	log          *fakeLog
	coordinators []*coordinator
	results      []string // of each voter: digits, "failing", "unreachable", "pending" or "unconfigured"
	isFlapping   bool
	resultAge    time.Duration // of the other nodes' results
}

func newVoteFixture(t *testing.T, q state.DNSQuery, committed string, results []string) *voteFixture {
	ids := []string{strings.Repeat("a", 32), strings.Repeat("b", 32), strings.Repeat("c", 32)}[:len(results)]
	ids = (&coordinator{}).voters(queryHash(q), clusterView{currentNodeIDs: ids})
	f := &voteFixture{t: t, query: q, log: newFakeLog(t, ids), results: results}
	endpoints := newTestEndpointStore(t)
	nodes := func() []string { return slices.Clone(ids) }
	for _, id := range ids[:2] {
		f.coordinators = append(f.coordinators, &coordinator{
			selfID:         id,
			aliveNodeIDs:   nodes,
			currentNodeIDs: nodes,
			hasLeader:      func() bool { return true },
			nodeName:       func(id string) string { return []string{"n1", "n2", "n3"}[slices.Index(ids, id)] },
			committedState: func() *state.State { return f.log.state },
			propose:        f.log.propose,
			endpoints:      endpoints,
			log:            endpoints.log,
			disagreements:  map[state.DNSQuery]string{},
			requestLookupResult: func(_ context.Context, id string, _ []byte) ([]byte, error) {
				return f.respond(f.results[slices.Index(ids, id)])
			},
		})
	}
	if committed != "none" {
		f.coordinators[0].commit(t.Context(), []*proposal{{endpointsUpdate: endpoints.newUpdate(q, digitRecords(q, committed))}})
	}
	return f
}

func (f *voteFixture) respond(result string) ([]byte, error) {
	switch result {
	case "unreachable":
		return nil, errors.New("no route")
	case "failing", "pending", "unconfigured":
		return json.Marshal(lookupResult{Failing: result == "failing", Unconfigured: result == "unconfigured"})
	}
	records := digitRecords(f.query, result)
	response := lookupResult{Known: true, Records: records, Endpoints: encodeEndpoints(records)}
	response.AgeMS = f.resultAge.Milliseconds() + 1
	return json.Marshal(response)
}

// run lets time pass, and returns the successive committed answers.
func (f *voteFixture) run(d time.Duration) string {
	var history []string
	for end := time.Now().Add(d); time.Now().Before(end); {
		for i, c := range f.coordinators {
			if strings.Trim(f.results[i], "123456") != "" {
				continue
			}
			var answers []uncommittedAnswer
			own := digitRecords(f.query, f.results[i])
			if committed, ok := c.committedRecords(f.query); !ok || !sameRecords(committed, own) {
				answers = append(answers, uncommittedAnswer{
					query:      f.query,
					records:    own,
					queriedAt:  time.Now(),
					isPrimary:  i == 0,
					isFlapping: f.isFlapping,
					refresh:    func() {},
				})
			}
			c.proposeAnswers(f.t.Context(), answers)
			if committed, ok := c.committedRecords(f.query); ok {
				history = append(history, digitsOf(committed))
			}
		}
		time.Sleep(200 * time.Millisecond) // simulated
	}
	return strings.Join(slices.Compact(history), " ")
}

func digitsOf(records []config.Record) (digits string) {
	for _, r := range records {
		for _, addr := range r.Addrs {
			digits += strings.TrimPrefix(addr.String(), "10.0.0.")
		}
	}
	return digits
}

func TestNodesVoteOnServers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, committed, results, history, problem string }{
		{"agreement", "1234", "5,5,unreachable", "5", ""},
		{"primary finds nothing", "12", ",12,12", "12", "10.0.0.1 is found by n2, n3 but not by n1 (2 servers differ)"},
		{"secondary finds nothing", "1", "1,,1", "1", "found by n1, n3 but not by n2"},
		{"stale primary", "12", "12,23,23", "12 23", "found by n1 but not by n2, n3"},
		{"stale secondary", "12", "23,12,23", "12 23", "found by n2 but not by n1, n3"},
		{"addition does not wait", "12", "23,123,pending", "123", "found by n2 but not by n1"},
		{"secondary is unreachable", "1234", "1,unreachable,1", "1", ""},
		{"no other vote yet", "12", "23,unreachable,pending", "12 123", "until a second node confirms"},
		{"the others abstain", "12", "23,failing,unconfigured", "23", ""},
		{"mass removal needs two", "1234", "5,failing,failing", "12345", "until a second node confirms"},
		{"two nodes", "12", "23,12", "123", "found by n2 but not by n1"},
		{"wrong first answer", "none", "3,12,12", "12", "found by n2, n3 but not by n1"},
	} {
		for _, q := range []state.DNSQuery{appQuery(), serviceQuery("web")} {
			synctest.Test(t, func(t *testing.T) {
				f := newVoteFixture(t, q, c.committed, strings.Split(c.results, ","))
				problem := func() string { return f.coordinators[0].disagreement(q) + f.coordinators[1].disagreement(q) }
				// The committed answer stays at first if a removal needs confirmation.
				if got := f.run(20 * time.Second); !slices.Contains([]string{c.history, c.committed + " " + c.history}, got) || f.log.refused > 0 {
					t.Errorf("%s, %s: committed %q, want %q; %d refused", c.name, q.Question, got, c.history, f.log.refused)
				}
				if got := problem(); !strings.Contains(got, c.problem) || (c.problem == "" && got != "") {
					t.Errorf("%s, %s: problem %q, want %q", c.name, q.Question, got, c.problem)
				}
				f.results = []string{"6", "6", "6"}
				last := c.history[strings.LastIndex(c.history, " ")+1:]
				if got := f.run(time.Second); !slices.Contains([]string{"6", last + " 6"}, got) || problem() != "" {
					t.Errorf("%s, %s: after the repair: %q, %q", c.name, q.Question, got, problem())
				}
			})
		}
	}
}

func TestStaleResolverDoesNotRestoreOutvotedServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newVoteFixture(t, appQuery(), "2", []string{"12", "2", "2"})
		f.run(time.Second)
		f.results[2] = "unreachable"
		if got := f.run(time.Minute); got != "2" {
			t.Errorf("committed %q", got)
		}
	})
}

func TestOutvotedServerIsAddedOnceTheOthersFail(t *testing.T) {
	t.Parallel()
	for _, q := range []state.DNSQuery{appQuery(), serviceQuery("web")} {
		synctest.Test(t, func(t *testing.T) {
			f := newVoteFixture(t, q, "12", []string{"23", "12", "12"})
			f.run(2 * time.Second)
			f.results = []string{"23", "failing", "failing"}
			if got := f.run(5 * time.Second); !strings.HasSuffix(got, " 23") && got != "23" {
				t.Errorf("%s: committed %q", q.Question, got)
			}
		})
	}
}

// The other nodes lag behind a source that is wrong for one node at a time.
func TestBriefAgreementRemovesNoServers(t *testing.T) {
	t.Parallel()
	for q, lag := range map[state.DNSQuery]time.Duration{appQuery(): time.Second, serviceQuery("web"): 400 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			f := newVoteFixture(t, q, "12", []string{"3", "3", "12"})
			f.resultAge = 1500 * time.Millisecond
			got := f.run(lag)
			f.results[1] = "12"
			got += " " + f.run(5*time.Second)
			if got != "12 12" {
				t.Errorf("%s: committed %q", q.Question, got)
			}
			f.results[1] = "3"
			if got := f.run(8 * time.Second); got != "12 3" {
				t.Errorf("%s: after a lasting change: %q", q.Question, got)
			}
		})
	}
}

func TestRandomSubsetsKeepMostServers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newVoteFixture(t, appQuery(), "123456", make([]string, 3))
		f.isFlapping = true
		rng := rand.New(rand.NewPCG(1, 2))
		answerWithFourOf := func(n int) (committed string) {
			for i := range f.results {
				f.results[i] = ""
				for _, server := range rng.Perm(n)[:4] {
					f.results[i] += "123456"[server : server+1]
				}
			}
			return f.run(time.Second)
		}
		for range 60 {
			if got := answerWithFourOf(6); got != "123456" {
				t.Fatalf("committed %q", got)
			}
		}
		for range 20 {
			answerWithFourOf(5)
		}
		if got := answerWithFourOf(5); got != "12345" {
			t.Errorf("after a real removal: %q", got)
		}
	})
}

func TestFlappingIsNotARollingDeployment(t *testing.T) {
	t.Parallel()
	for answers, want := range map[string]bool{
		"123 234 345 456 567 678":                       false,
		"123 23 123 13 123 12 123 23 123 13 123 12 123": false,
		"123 12 123 12 123 12 123":                      true,
	} {
		synctest.Test(t, func(t *testing.T) {
			var d flapDetector
			for digits := range strings.FieldsSeq(answers) {
				d.observe(digitRecords(appQuery(), digits))
			}
			got := d.isFlapping()
			time.Sleep(flapWindow)
			if got != want || d.isFlapping() {
				t.Errorf("%s: flapping %v, later %v", answers, got, d.isFlapping())
			}
		})
	}
}
