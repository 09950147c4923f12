package servers

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/history"
)

// ReplicatedEvents implements history.EventSource.
func (svc *Service) ReplicatedEvents(limit int) (list []history.Event) {
	for _, c := range slices.Backward(svc.recentChanges(limit)) {
		list = append(list, serverChangeEvent(&c))
	}
	return list
}

func serverChangeEvent(c *ServerChangeRecord) history.Event {
	upstream := c.Upstream
	if c.Protocol == "stream" {
		upstream = string(config.UpstreamKeyOf(config.InStream, upstream))
	}
	words := []string{c.Action, c.Server}
	if c.After != nil {
		words = append(words, c.After.Args()...)
		if c.After.AdminState != "" {
			words = append(words, "admin state "+c.After.AdminState)
		}
	}
	text := strings.TrimSuffix(fmt.Sprintf("%s: %s by %s: %s", upstream, strings.Join(words, " "), c.Actor, c.Reason), ": ")
	return history.Event{
		Time:     c.Time,
		Kind:     history.ServerChangeEvent,
		Severity: "info",
		Object:   upstream + " " + c.Server,
		Text:     text,
		Nodes:    []string{cmp.Or(c.Node, admin.StandaloneNodeName)},
	}
}

// ServerUpdate is the data of the server-sent event "server".
type ServerUpdate struct {
	Upstream string `json:"upstream"`
	Protocol string `json:"protocol"`
	Removed  bool   `json:"removed,omitempty"`
	*ServerStates
}

// maxChangesPerUpdate limits the server-sent events "change" of one poll.
const maxChangesPerUpdate = 50

// updatePoller compares the servers with those of the last poll.
type updatePoller struct {
	svc             *Service
	lastViews       []PeerHealthView
	lastRevision    lb.PeersRevision
	lastServers     map[string]ServerUpdate // nil before the first poll
	lastChangeIndex uint64
}

// NewUpdatePoller implements admin.UpdateSource.
func (svc *Service) NewUpdatePoller() func(context.Context) []admin.Update {
	p := &updatePoller{svc: svc}
	return func(ctx context.Context) []admin.Update { return append(p.pollServers(ctx), p.pollChanges()...) }
}

func (p *updatePoller) pollServers(ctx context.Context) (updates []admin.Update) {
	views := p.svc.healthViews(ctx)
	revision := p.svc.balancer.PeersRevision()
	if p.lastServers != nil && revision == p.lastRevision && reflect.DeepEqual(views, p.lastViews) {
		return nil
	}
	before := p.lastServers
	p.lastServers = map[string]ServerUpdate{}
	for _, u := range p.svc.upstreamStates("", views) {
		for i, s := range u.Servers {
			key := fmt.Sprint(u.Protocol, u.Name, " ", s.PlusID)
			update := ServerUpdate{Upstream: u.Name, Protocol: u.Protocol, ServerStates: &u.Servers[i]}
			if !reflect.DeepEqual(update, before[key]) {
				updates = append(updates, admin.Update{Name: "server", Data: update})
			}
			p.lastServers[key] = update
			delete(before, key)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(before)) {
		update := before[key]
		update.Removed = true
		updates = append(updates, admin.Update{Name: "server", Data: update})
	}
	p.lastViews = views
	p.lastRevision = revision
	return updates
}

func (p *updatePoller) pollChanges() (updates []admin.Update) {
	list := p.svc.recentChanges(maxChangesPerUpdate)
	for _, c := range slices.Backward(list) {
		if c.Index > p.lastChangeIndex {
			updates = append(updates, admin.Update{Name: "change", Data: c})
		}
	}
	if len(list) > 0 {
		p.lastChangeIndex = list[0].Index
	}
	return updates
}
