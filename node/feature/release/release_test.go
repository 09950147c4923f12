package release

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/canary"
	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/store/storetest"
)

// newRelease returns a document with a release that started at the zero time.
func newRelease(t testing.TB, spec Spec) (*releasesDocument, *Release) {
	t.Helper()
	spec.Upstream = "app"
	spec.To = "v2"
	spec, err := spec.withDefaults()
	d := &releasesDocument{}
	r := &Release{ID: "1", Spec: spec}
	if err == nil {
		err = d.startRelease(time.Time{}, CommandOrigin{Actor: "ann"}, r)
	}
	if err != nil {
		t.Fatal(err)
	}
	return d, r
}

func sample(requests, errors uint64, latency time.Duration) (s canary.Sample) {
	s.Errors = errors
	s.Latency.Record(latency, requests-errors)
	return s
}

func TestDecide(t *testing.T) {
	t.Parallel()
	const ms, over = time.Millisecond, 5 * time.Minute
	good := sample(1000, 0, 20*ms)
	none := canary.Sample{}
	slowTail := sample(800, 0, 20*ms)
	slowTail.Latency.Record(time.Second, 200)
	for _, c := range []struct {
		steps             []int
		paused            bool
		baseline          *canary.Sample
		stable, candidate canary.Sample
		elapsed           time.Duration
		want              string
	}{
		{stable: good, candidate: good, elapsed: time.Minute, want: "the current release step ends in 4m0s"},
		{
			stable:    good,
			candidate: good,
			elapsed:   over,
			want: "advanced from 5% to 25%: error rate 0.0% (0 of 1000) on the canary, compared with 0.0% (0 of 1000) " +
				"on the stable upstream; p95 latency 20.3 ms on the canary, compared with 20.3 ms on the stable upstream",
		},
		{stable: good, candidate: sample(99, 9, 0), elapsed: over, want: "waiting for requests: the canary has received 99 of the 100 needed"},
		{stable: none, candidate: good, elapsed: over, want: "waiting for requests: the stable upstream has received 0 of the 100 needed"},
		{
			stable:    good,
			candidate: sample(100, 50, ms),
			want:      "rolled back at 5%: error rate 50.0% (50 of 100) on the canary, compared with 0.0% (0 of 1000) on the stable upstream",
		},
		{stable: sample(1000, 500, ms), candidate: sample(100, 50, ms), elapsed: over, want: "advanced"},
		{stable: sample(1000, 10, ms), candidate: sample(100, 5, ms), elapsed: over, want: "waiting for a larger sample"},
		{stable: sample(1e7, 1e5, ms), candidate: sample(1e7, 1.1e5, ms), elapsed: over, want: "advanced"}, // significant, but small
		{stable: good, candidate: sample(100, 0, time.Second), elapsed: time.Minute, want: "the current release step ends"},
		{
			stable:    good,
			candidate: sample(100, 0, time.Second),
			elapsed:   over / 2,
			want:      "rolled back at 5%: p95 latency 957 ms on the canary, compared with 20.3 ms on the stable upstream",
		},
		{stable: good, candidate: slowTail, elapsed: over, want: "rolled back at 5%: p95 latency"},
		{stable: sample(1000, 0, ms), candidate: sample(1000, 0, 8*ms), elapsed: over, want: "advanced"},
		{paused: true, stable: good, candidate: good, elapsed: over, want: "paused"},
		{paused: true, stable: good, candidate: sample(100, 50, ms), want: "rolled back"},
		{
			steps:     []int{100},
			candidate: sample(100, 0, time.Second),
			elapsed:   over,
			want:      "promoted after 100%: error rate 0.0% (0 of 100) on the canary; the stable upstream has too few requests",
		},
		{steps: []int{100}, candidate: sample(100, 50, ms), want: "rolled back"},
		{steps: []int{100}, baseline: new(sample(1000, 500, ms)), candidate: sample(100, 50, ms), elapsed: over, want: "promoted"},
		{steps: []int{100}, baseline: &good, candidate: slowTail, elapsed: over, want: "rolled back"},
	} {
		_, r := newRelease(t, Spec{Steps: c.steps})
		r.Baseline = c.baseline
		if c.paused {
			r.State = Paused
		}
		got := r.decideNextStep(time.Time{}.Add(c.elapsed), &[2]canary.Sample{c.stable, c.candidate})
		if got == "" {
			got = r.LastLogEntry().Text
		}
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestProblemPreventsAdvanceButNotRollback(t *testing.T) {
	t.Parallel()
	_, r := newRelease(t, Spec{})
	good := sample(1000, 0, 0)
	later := time.Time{}.Add(time.Hour)
	got := (&mergedCanaryReport{stableAndCanarySamples: [2]canary.Sample{good, good}, problem: "no server"}).decideNextStep(later, r)
	if got != "no server" || r.Step != 1 {
		t.Errorf("step %d, waiting for %q", r.Step, got)
	}
	(&mergedCanaryReport{stableAndCanarySamples: [2]canary.Sample{good, sample(100, 100, 0)}, problem: "no server"}).decideNextStep(later, r)
	if r.State != RolledBack {
		t.Errorf("state %s", r.State)
	}
}

func TestActions(t *testing.T) {
	t.Parallel()
	for from, want := range map[State]string{ // the results of pause, resume, promote and abort
		Running:    "paused running promoted aborted",
		Paused:     "paused running promoted aborted",
		Promoted:   "error error promoted aborted",
		RolledBack: "error error error rolled_back",
		Aborted:    "error error error aborted",
		Completed:  "error error error error",
	} {
		var got []string
		for _, action := range Actions() {
			d, r := newRelease(t, Spec{})
			r.State = from
			if d.applyAction(time.Time{}, CommandOrigin{}, "app", action) != nil {
				r.State = "error"
			}
			got = append(got, string(r.State))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("from %s: got %v, want %s", from, got, want)
		}
	}
}

func TestOverlappingReleasesAreRejected(t *testing.T) {
	t.Parallel()
	for _, state := range []State{Running, Paused, Promoted, RolledBack} {
		for _, pair := range [][2]string{{"app", "v3"}, {"v2", "v3"}, {"api", "v2"}, {"api", "app"}, {"api", "api2"}} {
			d, r := newRelease(t, Spec{})
			r.State = state
			err := d.startRelease(time.Time{}, CommandOrigin{}, &Release{Spec: Spec{Upstream: pair[0], To: pair[1], Steps: []int{100}}})
			if allowed := state == RolledBack || pair[1] == "api2"; (err == nil) != allowed {
				t.Errorf("%v beside a release that is %s: %v", pair, state, err)
			}
		}
	}
}

func TestDocumentStaysSmall(t *testing.T) {
	testtier.NoRace(t)
	t.Parallel()
	d := &releasesDocument{}
	origin := CommandOrigin{Reason: strings.Repeat("<", 500)}
	for i := range 60 {
		name := fmt.Sprint("app", i)
		err := d.startRelease(time.Time{}, origin, &Release{Spec: Spec{Upstream: name, To: name + "b", Steps: []int{5}}})
		if (err != nil) != (i >= 30+maxActiveReleases) {
			t.Fatalf("release %d: %v", i, err)
		}
		for range 50 {
			_ = d.applyAction(time.Time{}, origin, name, "pause")
			_ = d.applyAction(time.Time{}, origin, name, "resume")
		}
		if i < 30 {
			_ = d.applyAction(time.Time{}, origin, name, "abort")
		}
	}
	const limit = 256 << 10
	d.trim(limit)
	data, _ := storedReleases.Encode(d)
	if d, err := storedReleases.Decode(data); err != nil || len(data) > limit || len(d.activePlans()) != maxActiveReleases {
		t.Errorf("%d bytes, %v", len(data), err)
	}
}

// After a quorum recovery, a different document may have the revision that a node has already applied.
func TestReusedRevisionIsApplied(t *testing.T) {
	t.Parallel()
	c := NewController(Options{Balancer: lbtest.Start(t, "http {}").Balancer})
	for _, state := range []State{Running, Aborted} {
		d, r := newRelease(t, Spec{})
		r.State = state
		c.opts.Store = storetest.New(t)
		if _, err := c.writeReleases(t.Context(), d, 0); err != nil {
			t.Fatal(err)
		}
		if got := c.ApplyStoredReleases()[0].State; got != state {
			t.Errorf("the applied release is %s, want %s", got, state)
		}
	}
}

func TestBaselineOverestimatesLatency(t *testing.T) {
	t.Parallel()
	c := stats.Counts{Classes: [6]uint64{2: 40, 5: 60}}
	c.Latency.Record(time.Millisecond, 60)
	c.Latency.Record(100*time.Millisecond, 40)
	if s := baselineSampleFromStats(c); s.Requests() != 100 || s.Errors != 60 || s.Latency.Quantile(0.5) < 95*time.Millisecond {
		t.Errorf("%+v", requestStatsOf(s))
	}
}

func FuzzDocument(f *testing.F) {
	d, _ := newRelease(f, Spec{})
	data, _ := storedReleases.Encode(d)
	f.Add(data)
	f.Add([]byte(`{"version":1,"releases":[null,{"state":"running","step":3}]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		d, err := storedReleases.Decode(data)
		if err != nil {
			return
		}
		for _, r := range d.Releases {
			r.decideNextStep(time.Time{}.Add(time.Hour), &[2]canary.Sample{sample(1000, 1, 0), sample(1000, 1, 0)})
			r.status()
		}
	})
}

func TestClearFailureStopsReleaseEarly(t *testing.T) {
	t.Parallel()
	rejecting := func(requests, rejected uint64) canary.Sample {
		s := sample(requests, 0, 0)
		s.Rejected = rejected
		return s
	}
	for name, c := range map[string]struct {
		candidate canary.Sample
		want      string
	}{
		"errors":    {sample(98, 25, 0), "rolled back at 5%: error rate 25.5% (25 of 98) on the canary"},
		"all 404":   {rejecting(230, 230), "rolled back at 5%: 4xx rate 100.0% (230 of 230) on the canary"},
		"a scanner": {rejecting(900, 670), "started"},
	} {
		_, r := newRelease(t, Spec{MinRequests: 1000})
		r.decideNextStep(time.Time{}, &[2]canary.Sample{sample(4452, 0, 0), c.candidate})
		if got := r.LastLogEntry().Text; !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
