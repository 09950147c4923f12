package cli

import (
	"reflect"
	"strings"
	"testing"

	"github.com/weir-lb/weir/node/ingress/ingressmetrics"
)

func TestIngressMetricsFlags(t *testing.T) {
	t.Setenv("POD_NAMESPACE", "edge")
	t.Setenv("POD_NAME", "weir-0")
	f, err := parseIngressFlags(strings.Fields(`--enable-metrics=false --metrics-per-host=false --report-status-classes
		--time-buckets=0.5,1,+Inf --length-buckets=2 --size-buckets=3 --exclude-socket-metrics=a,b --metrics-shared-label-sets=7`))
	want := ingressmetrics.Options{
		StatusClasses: true, Excluded: []string{"a", "b"}, SharedLabelSets: 7, PodNamespace: "edge", PodName: "weir-0",
		TimeBuckets: []float64{0.5, 1}, LengthBuckets: []float64{2}, SizeBuckets: []float64{3},
	}
	if err != nil || !reflect.DeepEqual(f.Metrics, want) {
		t.Errorf("got %+v, %v", f, err)
	}
	for _, args := range []string{
		"--time-buckets=1,1", "--time-buckets=NaN", "--size-buckets=", "--metrics-shared-label-sets=-1",
		"--metrics-per-host=false --metrics-per-undefined-host",
	} {
		if _, err := parseIngressFlags(strings.Fields(args)); err == nil {
			t.Errorf("%s is accepted", args)
		}
	}
}
