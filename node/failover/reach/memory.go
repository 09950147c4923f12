package reach

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
)

// reachedFile is the content of reached.json. A node that restarts without one of these upstreams has lost it.
type reachedFile struct {
	Upstreams []upstreamHash `json:"upstreams"`
}

// loadReached reads the file. It may wait for the disk, so it takes the lock only afterwards.
func (t *Tracker) loadReached() {
	saved, _ := t.file.Load() // without it, upstreams count as never reached
	t.mu.Lock()
	defer t.mu.Unlock()
	t.hasUnsavedReached = true
	t.isFileLoaded = true
	for _, h := range saved.Upstreams {
		t.reached[h] = true
	}
}

func (t *Tracker) markReached(key config.UpstreamKey) {
	if h := hashUpstream(key); !t.reached[h] {
		t.reached[h] = true
		t.hasUnsavedReached = true
	}
}

// saveReached writes the file in the background if an upstream was added, and then forgets those that the configuration lacks.
func (t *Tracker) saveReached() {
	if !t.hasUnsavedReached || !t.isFileLoaded || !t.cluster.HasOpenedPorts() {
		return
	}
	t.hasUnsavedReached = false
	if t.cluster.RunsCommittedConfig() {
		maps.DeleteFunc(t.reached, func(h upstreamHash, _ bool) bool {
			_, found := t.index().keysByHash[h]
			return !found
		})
	}
	if len(t.reached) > 0 {
		t.file.Set(reachedFile{Upstreams: slices.Sorted(maps.Keys(t.reached))})
	}
}

// Handover is what the old process of an upgrade passes to the new one, which has no traffic from which to learn it. It is sent as JSON.
type Handover struct {
	Missed map[config.UpstreamKey]string `json:"missed"` // the causes

	Usage map[config.UpstreamKey]usage `json:"usage,omitempty"`
	Total usage                        `json:"total_usage,omitzero"`
}

// Save returns the state for the new process of an upgrade.
func (t *Tracker) Save() Handover {
	t.mu.Lock()
	defer t.mu.Unlock()
	saved := Handover{Missed: map[config.UpstreamKey]string{}, Usage: maps.Clone(t.own.requests), Total: t.own.all}
	for key, s := range t.states {
		if s.isMissed() {
			saved.Missed[key] = s.result.cause
		}
	}
	return saved
}

// Load continues with the result of Save. It must be called before the first Update.
func (t *Tracker) Load(saved Handover) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.Copy(t.own.requests, saved.Usage)
	t.own.all = saved.Total
	for key, cause := range saved.Missed {
		s := t.track(key)
		s.setResult(probeResult{outcome: probeUnreachable, cause: cmp.Or(cause, "no cause is known")})
		s.missedAt = time.Now()
		s.suspectedAt = s.missedAt
	}
}
