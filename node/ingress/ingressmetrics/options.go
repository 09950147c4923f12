package ingressmetrics

import (
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Prefix begins the name of each metric.
const Prefix = "nginx_ingress_controller_"

// Options selects the metrics and their labels.
type Options struct {
	Enabled          bool
	PerHost          bool // there is a label "host"
	PerUndefinedHost bool // it may have names that no Ingress lists
	StatusClasses    bool // the label "status" has values such as "2xx"
	Excluded         []string
	SharedLabelSets  int // see quota

	TimeBuckets, LengthBuckets, SizeBuckets Buckets

	PodNamespace, PodName string
}

// DefaultOptions returns the defaults of ingress-nginx, except that the metrics are enabled.
func DefaultOptions() Options {
	return Options{
		Enabled:         true,
		PerHost:         true,
		SharedLabelSets: 10_000,
		TimeBuckets:     Buckets{0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10},
		LengthBuckets:   Buckets{10, 20, 30, 40, 50, 60, 70, 80, 90, 100},
		SizeBuckets:     Buckets{10, 100, 1e3, 1e4, 1e5, 1e6, 1e7},
		PodNamespace:    "default",
	}
}

// Excludes reports whether a metric is left out. name has no Prefix.
func (o *Options) Excludes(name string) bool {
	return slices.Contains(o.Excluded, name) || slices.Contains(o.Excluded, Prefix+name)
}

// Buckets holds the upper bounds of a histogram's buckets, without that of the last, unbounded one.
type Buckets []float64

// Set parses a list that is separated by commas.
func (b *Buckets) Set(text string) error {
	var list Buckets
	previous := math.Inf(-1)
	for word := range strings.SplitSeq(text, ",") {
		bound, err := strconv.ParseFloat(strings.TrimSpace(word), 64)
		if err != nil || math.IsNaN(bound) || bound <= previous {
			return errors.New("want increasing numbers, separated by commas")
		}
		previous = bound
		if !math.IsInf(bound, 1) {
			list = append(list, bound)
		}
	}
	*b = list
	return nil
}

// index returns the bucket of a value.
func (b Buckets) index(value float64) int {
	for i, bound := range b {
		if value <= bound {
			return i
		}
	}
	return len(b)
}
