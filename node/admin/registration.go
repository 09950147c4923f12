package admin

import (
	"fmt"
	"slices"
)

// Metrics returns the metrics of all features, for one scrape.
func (env *Env) Metrics() (list []Metric) {
	for _, source := range FeaturesOf[MetricSource](env) {
		list = append(list, source.Metrics()...)
	}
	return list
}

// Handovers returns the handovers of all features.
func (env *Env) Handovers() (list []Handover) {
	for _, source := range FeaturesOf[HandoverSource](env) {
		list = append(list, source.Handover())
	}
	return list
}

// ReplicaCalls returns the calls that the features serve to old processes.
func (env *Env) ReplicaCalls() (list []ReplicaCall) {
	for _, server := range FeaturesOf[ReplicaServer](env) {
		list = append(list, server.ReplicaCalls()...)
	}
	return list
}

// CheckFeatures returns an error if a metric, a handover kind or a replica call is registered twice, or a handover kind is reserved.
func (env *Env) CheckFeatures() error {
	var names []string
	for _, m := range env.Metrics() {
		names = append(names, "metric "+m.Name)
	}
	for _, h := range env.Handovers() {
		if !h.Kind.IsValid() {
			return fmt.Errorf("the handover kind %d is reserved; use %d or above", h.Kind, FirstHandoverKind)
		}
		names = append(names, fmt.Sprintf("handover kind %d", h.Kind))
	}
	for _, call := range env.ReplicaCalls() {
		names = append(names, "replica call "+call.Path)
	}
	for i, name := range names {
		if slices.Contains(names[:i], name) {
			return fmt.Errorf("the %s is registered twice", name)
		}
	}
	return nil
}
