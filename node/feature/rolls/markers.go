package rolls

import (
	"cmp"
	"slices"
	"sync"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/feature/rolls/rollreport"
)

// marker is an admin state that a roll has set.
type marker struct {
	state.AdminStateRecord
	server state.ServerID
	rollID string // or rollreport.StoppedID
}

// markerCache holds the markers of the last state, because there may be thousands of other admin states.
type markerCache struct {
	mu         sync.Mutex
	state      *state.State
	byUpstream map[config.UpstreamKey][]marker
}

// of returns the markers in s by upstream. The result is read-only.
func (c *markerCache) of(s *state.State) map[config.UpstreamKey][]marker {
	c.mu.Lock()
	defer c.mu.Unlock()
	isUnchanged := c.state != nil && s.UpstreamsUnchangedSince(c.state)
	c.state = s
	if isUnchanged {
		return c.byUpstream
	}
	c.byUpstream = map[config.UpstreamKey][]marker{}
	s.EachUpstream(func(key config.UpstreamKey, edits state.UpstreamEdits) {
		for id, record := range edits.AdminStates.All() {
			if rollID := rollreport.IDInMarker(record.Reason); rollID != "" && record.State != state.AdminStateUp {
				c.byUpstream[key] = append(c.byUpstream[key], marker{AdminStateRecord: *record, server: id, rollID: rollID})
			}
		}
	})
	return c.byUpstream
}

// markedServer is a marker with the address of its server.
type markedServer struct {
	marker
	address  string
	isListed bool // otherwise discovery has withdrawn it
}

// serversOf finds the addresses of an upstream's markers, and sorts them. It omits those that have left the configuration.
func (svc *Service) serversOf(key config.UpstreamKey, markers []marker) (list []markedServer) {
	u := svc.balancer.Upstream(key)
	if u == nil {
		return nil
	}
	addresses := map[state.ServerID]string{}
	for _, p := range svc.balancer.PeersOf(key) {
		addresses[state.ServerID(p.AdminStateKey)] = p.AddrText
	}
	for _, m := range markers {
		address, isListed := addresses[m.server]
		if !isListed && len(u.DNSQueries()) == 0 {
			continue
		}
		if !isListed {
			address = cmp.Or(m.Address, svc.addressInHistory(m.server), "a server")
		}
		list = append(list, markedServer{marker: m, address: address, isListed: isListed})
	}
	slices.SortFunc(list, func(a, b markedServer) int { return cmp.Compare(a.address, b.address) })
	return list
}

func (svc *Service) addressInHistory(id state.ServerID) string {
	for _, change := range svc.cluster.Raft().History() {
		if len(change.Servers) == 1 && change.Servers[0].ID == id {
			return change.Server
		}
	}
	return ""
}
