package monitor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-lb/weir/lb/activity"
	"github.com/weir-lb/weir/node/history"
)

// maxDiscoveryEvents is the number of added or removed servers up to which each has its own event.
const maxDiscoveryEvents = 20

func (svc *Service) recordDiscoveryChange(c activity.DiscoveryChange) {
	if !svc.cluster.HasOpenedPorts() { // a node that joins replays the changes of the past from the Raft log
		return
	}
	for _, e := range slices.Concat(discoveryEvents(&c, "added", c.Added), discoveryEvents(&c, "removed", c.Removed)) {
		svc.RecordEvent(e)
	}
}

// discoveryEvents returns events that history.MergeEvents combines with those of the other nodes.
func discoveryEvents(c *activity.DiscoveryChange, verb string, addrs []string) (list []history.Event) {
	event := func(addr, text string) history.Event {
		return history.Event{Kind: history.DiscoveryEvent, Object: c.Upstream + " " + addr, State: verb, Text: c.Upstream + ": " + text}
	}
	if len(addrs) > maxDiscoveryEvents {
		text := fmt.Sprintf("%d servers were %s by the lookup of %s: %s, …", len(addrs), verb, c.Lookup, strings.Join(addrs[:3], ", "))
		return []history.Event{event(addrs[0], text)}
	}
	for _, addr := range addrs {
		list = append(list, event(addr, fmt.Sprintf("%s was %s by the lookup of %s", addr, verb, c.Lookup)))
	}
	return list
}
