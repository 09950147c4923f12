package admin

import (
	"fmt"
	"testing"
)

type registeringFeature struct {
	BaseFeature
	metric string
	kind   HandoverKind
	path   string
}

func (f registeringFeature) Metrics() []Metric           { return []Metric{{Name: f.metric}} }
func (f registeringFeature) Handover() Handover          { return Handover{Kind: f.kind} }
func (f registeringFeature) ReplicaCalls() []ReplicaCall { return []ReplicaCall{{Path: f.path}} }

func TestConflictingRegistrationsAreRejected(t *testing.T) {
	t.Parallel()
	first := registeringFeature{metric: "a", kind: 1000, path: "/a"}
	for want, second := range map[string]registeringFeature{
		"<nil>":                            {metric: "b", kind: 1001, path: "/b"},
		"the metric a is registered twice": {metric: "a", kind: 1001, path: "/b"},
		"the handover kind 1000 is registered twice":          {metric: "b", kind: 1000, path: "/b"},
		"the replica call /a is registered twice":             {metric: "b", kind: 1001, path: "/a"},
		"the handover kind 25 is reserved; use 1000 or above": {metric: "b", kind: 25, path: "/b"},
	} {
		env := &Env{Features: []Feature{first, BaseFeature{}, second}}
		if got := fmt.Sprint(env.CheckFeatures()); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
