package outcome

import "testing"

func TestCompare(t *testing.T) {
	t.Parallel()
	criteria := Criteria{Format: "%v against %v", MinRatio: 2, MinIncrease: 0.01, MinHits: 5, MinZScore: 4, MinTrials: 100, StopsEarly: true}
	for name, c := range map[string]struct {
		candidate, baseline Proportion
		want                Verdict
	}{
		"worse":                  {Proportion{8, 200}, Proportion{0, 2000}, Worse},
		"within chance":          {Proportion{5, 100}, Proportion{10, 1000}, NotWorse},
		"too few hits":           {Proportion{4, 100}, Proportion{0, 1e6}, NotWorse},
		"small increase":         {Proportion{500, 1e5}, Proportion{0, 1e5}, NotWorse},
		"small ratio":            {Proportion{6e4, 1e5}, Proportion{5e4, 1e5}, NotWorse},
		"clear failure":          {Proportion{25, 98}, Proportion{0, 4452}, Worse},
		"not yet clear":          {Proportion{9, 9}, Proportion{0, 4452}, TooLittleData},
		"nothing to compare to":  {Proportion{500, 500}, Proportion{}, TooLittleData},
		"few requests, all good": {Proportion{0, 99}, Proportion{0, 4452}, TooLittleData},
	} {
		if r := criteria.Compare(c.candidate, c.baseline); r.Verdict != c.want {
			t.Errorf("%s: verdict %d, want %d: %s", name, r.Verdict, c.want, r.Reason())
		}
	}
	criteria.StopsEarly = false
	r := criteria.Compare(Proportion{25, 98}, Proportion{0, 4452})
	if r.Verdict != TooLittleData || r.Reason() != "25.5% (25 of 98) against 0.0% (0 of 4452)" {
		t.Error(r.Verdict, r.Reason())
	}
}

func TestRejectionsCountOnlyIfFewerClientsAreServed(t *testing.T) {
	t.Parallel()
	criteria := Criteria{Format: "%v against %v", MinIncrease: 0.4, MinZScore: 4}
	baseline := Sample{Served: 750, Rejected: 30}
	for name, c := range map[string]struct {
		candidate Sample
		want      Verdict
	}{
		"all rejected":    {Sample{Rejected: 260}, Worse},
		"half rejected":   {Sample{Served: 125, Rejected: 135}, Worse},
		"scanner":         {Sample{Served: 220, Rejected: 5000}, NotWorse},
		"paused, scanner": {Sample{Rejected: 8, Malformed: 8}, NotWorse},
		"all malformed":   {Sample{Rejected: 260, Malformed: 260}, Worse},
		"less traffic":    {Sample{Served: 50, Rejected: 10}, NotWorse},
	} {
		if r := criteria.CompareRejections(c.candidate, baseline, 1.0/3); r.Verdict != c.want {
			t.Errorf("%s: verdict %d, want %d: %s", name, r.Verdict, c.want, r.Reason())
		}
	}
	if r := criteria.CompareRejections(Sample{Rejected: 500}, Sample{Served: 60}, 1.0/30); r.Verdict != NotWorse {
		t.Errorf("two missing requests are blamed on the candidate: %s", r.Reason())
	}
}
