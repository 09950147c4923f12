package history

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Values of Event.Kind.
const (
	ServerEvent        = "server"
	NodeEvent          = "node"
	LeaderEvent        = "leader"
	VirtualIPEvent     = "virtual_ip"
	ReloadEvent        = "reload" // also used for process starts and upgrades
	ServerChangeEvent  = "change"
	DiscoveryEvent     = "discovery"
	KeyvalEvent        = "keyval"
	CanaryReleaseEvent = "release"
	RollEvent          = "roll"
	ProblemEvent       = "problem" // a health problem that no other event kind covers began or ended
)

// EventKinds returns the kinds of events.
func EventKinds() []string {
	return []string{
		ServerEvent, NodeEvent, LeaderEvent, VirtualIPEvent, ReloadEvent, ServerChangeEvent, KeyvalEvent, CanaryReleaseEvent, ProblemEvent, DiscoveryEvent,
		RollEvent,
	}
}

// Event is an entry of a node's event history, such as a reload or a leader change. Its field names must not change:
// they are sent to the new process in a binary upgrade (docs/internals/formats.md).
type Event struct {
	ID       string    `json:"id"` // set by MergeEvents
	Time     time.Time `json:"time"`
	Kind     string    `json:"kind"`
	Severity string    `json:"severity"` // info, warning, critical
	Object   string    `json:"object"`
	// State is the new state of the event's object, such as the new leader's name. It is set for changes that several
	// nodes observe, so that their events can be merged.
	State string   `json:"state,omitempty"`
	Text  string   `json:"text"`
	Key   string   `json:"key,omitempty"` // the key written; set only for keyval events
	Nodes []string `json:"nodes"`         // the nodes that observed the event
}

const (
	// maxEventsPerKind limits the stored events of each kind separately, so that frequent keyval events cannot evict a
	// failover event.
	maxEventsPerKind = 400
	maxEventTextLen  = 256 // maximum length of an event's text, in bytes
)

// AddEvent records an event.
func (h *History) AddEvent(e Event) {
	e.Time = e.Time.UTC().Truncate(time.Millisecond)
	e.Text = truncateText(e.Text)
	e.Key = truncateText(e.Key)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.eventsByKind == nil {
		h.eventsByKind = map[string][]Event{}
	}
	list := h.eventsByKind[e.Kind]
	h.eventsByKind[e.Kind] = append(slices.Delete(list, 0, max(0, len(list)-maxEventsPerKind+1)), e)
}

func truncateText(text string) string {
	if len(text) > maxEventTextLen {
		return strings.ToValidUTF8(text[:maxEventTextLen], "") + "…"
	}
	return text
}

// Events returns the newest events that match, up to limit, oldest first.
func (h *History) Events(match func(*Event) bool, limit int) []Event {
	h.mu.Lock()
	defer h.mu.Unlock()
	return selectEvents(h.eventsByKind, match, limit)
}

func selectEvents(byKind map[string][]Event, match func(*Event) bool, limit int) (list []Event) {
	for _, events := range byKind {
		for i := range events {
			if match(&events[i]) {
				list = append(list, events[i])
			}
		}
	}
	sortEvents(list)
	return list[max(0, len(list)-limit):]
}

func sortEvents(list []Event) {
	slices.SortStableFunc(list, func(a, b Event) int {
		return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Object, b.Object))
	})
}

func eventsByKind(list []Event) map[string][]Event {
	byKind := map[string][]Event{}
	for _, e := range list {
		byKind[e.Kind] = append(byKind[e.Kind], e)
	}
	return byKind
}

// UnionOfEvents returns the events of several copies of a history once each, oldest first. Equal events that a node recorded in
// the same millisecond stay separate.
func UnionOfEvents(lists ...[]Event) (union []Event) {
	type identity struct {
		unixMilli                             int64
		nodes, kind, object, state, text, key string
	}
	inUnion := map[identity]int{}
	for _, list := range lists {
		inList := map[identity]int{}
		for _, e := range list {
			id := identity{e.Time.UnixMilli(), strings.Join(e.Nodes, " "), e.Kind, e.Object, e.State, e.Text, e.Key}
			inList[id]++
			if inList[id] > inUnion[id] {
				inUnion[id]++
				union = append(union, e)
			}
		}
	}
	sortEvents(union)
	return union
}

// repeats reports whether e is another observation of the change that earlier records. If a node reports the same thing again
// much later, it has restarted and missed what happened in between.
func (e *Event) repeats(earlier *Event) bool {
	if e.State == "" || e.State != earlier.State {
		return false
	}
	sameNode := slices.ContainsFunc(e.Nodes, func(node string) bool { return slices.Contains(earlier.Nodes, node) })
	return !sameNode || e.Severity != earlier.Severity || e.Time.Sub(earlier.Time) < time.Minute
}

// MergeEvents combines the events of several nodes, and returns them newest first. Several nodes record the same change
// at different times, so events in which an object keeps the same State are merged into the earliest, which then lists
// all those nodes.
func MergeEvents(list []Event) []Event {
	sortEvents(list)
	merged := []Event{}
	latest := map[[2]string]int{}
	ids := map[string]int{}
	for _, e := range list {
		object := [2]string{e.Kind, e.Object}
		if i, seen := latest[object]; seen && e.repeats(&merged[i]) {
			merged[i].Nodes = slices.Compact(slices.Sorted(slices.Values(slices.Concat(merged[i].Nodes, e.Nodes))))
			continue
		}
		e.ID = fmt.Sprintf("%s/%s/%s/%d", e.Kind, e.Object, e.State, e.Time.UnixMilli())
		ids[e.ID]++
		if ids[e.ID] > 1 {
			e.ID += fmt.Sprint("/", ids[e.ID])
		}
		latest[object] = len(merged)
		merged = append(merged, e)
	}
	slices.Reverse(merged)
	return merged
}

// EventSource is a feature with events that follow from the replicated state, and are therefore not in a History.
type EventSource interface {
	// ReplicatedEvents returns at least the newest limit events.
	ReplicatedEvents(limit int) []Event
}
