package cli

import (
	"cmp"
	"errors"
	"flag"
	"os"
	"strings"

	"github.com/weir-lb/weir/node/ingress/ingressmetrics"
)

// addIngressMetricsFlags sets o to its defaults, and adds the options that change it.
func addIngressMetricsFlags(set *flag.FlagSet, o *ingressmetrics.Options) {
	*o = ingressmetrics.DefaultOptions()
	o.PodNamespace = cmp.Or(os.Getenv("POD_NAMESPACE"), o.PodNamespace)
	o.PodName = os.Getenv("POD_NAME")
	set.BoolVar(&o.Enabled, "enable-metrics", o.Enabled, "Export the metrics of ingress-nginx too")
	set.BoolVar(&o.PerHost, "metrics-per-host", o.PerHost, "Give the request metrics the label host")
	set.BoolVar(&o.PerUndefinedHost, "metrics-per-undefined-host", false, "Give that label also names that no Ingress lists")
	set.BoolVar(&o.StatusClasses, "report-status-classes", false, "Give the label status values such as 2xx")
	set.Func("time-buckets", "`LIST` of bounds for the histograms of durations, in seconds", o.TimeBuckets.Set)
	set.Func("length-buckets", "`LIST` of bounds for request_size and response_size", o.LengthBuckets.Set)
	set.Func("size-buckets", "`LIST` of bounds for bytes_sent", o.SizeBuckets.Set)
	set.Func("exclude-socket-metrics", "`LIST` of the metrics of ingress-nginx to leave out", func(value string) error {
		o.Excluded = append(o.Excluded, strings.Fields(strings.ReplaceAll(value, ",", " "))...)
		return nil
	})
	set.IntVar(&o.SharedLabelSets, "metrics-shared-label-sets", o.SharedLabelSets, "`NUMBER` of label sets that the Ingresses share")
}

func checkIngressMetricsFlags(o *ingressmetrics.Options) error {
	switch {
	case o.PerUndefinedHost && !o.PerHost:
		return errors.New("--metrics-per-undefined-host needs --metrics-per-host")
	case o.SharedLabelSets < 0:
		return errors.New("--metrics-shared-label-sets must not be negative")
	}
	return nil
}
