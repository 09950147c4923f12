package steering

import (
	"context"
	"errors"
	"time"

	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/transport"
)

const (
	// listSilence is how long the owner of a list must have sent nothing before it may have lost the connections.
	listSilence = 3 * publishInterval
	// listLifetime is how long a list that is not awaited stays without a message.
	listLifetime = 30 * time.Second
)

// connectionList is the copy of another node's connections.
type connectionList struct {
	connections map[flowKey]flowState
	ownerName   string
	origin      uint64 // see nodeOffers; 0 if it is unknown
	sequence    uint64
	numChanges  int
	receivedAt  time.Time
}

// hasJustStopped reports whether the last messages are missing. l may be nil.
func (l *connectionList) hasJustStopped() bool {
	if l == nil {
		return false
	}
	silence := time.Since(l.receivedAt)
	return silence > 2*publishInterval && silence < 2*publishInterval+offerLifetime
}

// isOlderThan reports whether the owner has restarted since it has sent the list.
func (l *connectionList) isOlderThan(origin uint64) bool {
	return l.origin != 0 && origin != 0 && l.origin != origin
}

// flows returns the TCP or QUIC connections that are in one state.
func (l *connectionList) flows(protocol netif.Protocol, state flowState) (flows []netif.Flow) {
	for key := range l.connections {
		if l.connections[key] == state && key.isQUIC == (protocol == netif.QUIC) {
			flows = append(flows, key.flow())
		}
	}
	return flows
}

// decodeListFor returns a message and the address that it concerns.
func (s *Service) decodeListFor(body []byte) (*listMessage, *address, error) {
	m, err := decodeListMessage(body)
	if err != nil {
		return nil, nil, err
	}
	a := s.findAddress(m.addr)
	if a == nil {
		return nil, nil, errors.New("the node does not keep the connections of this address")
	}
	return &m, a, nil
}

func (s *Service) handleConnections(ctx context.Context, body []byte) ([]byte, error) {
	m, a, err := s.decodeListFor(body)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	id := transport.CallerID(ctx)
	if old := a.lists[id]; old != nil && old.isOlderThan(m.origin) && a.getsClients() {
		s.promptLostList(a, id)
	}
	if len(a.lists) == 0 && len(m.changes) > 0 {
		s.wakeLoop()
	}
	if err := a.updateList(id, m); err != nil {
		return nil, err
	}
	s.peer(id).listedAt[a.addr] = time.Now()
	return nil, nil
}

func (a *address) updateList(ownerID string, m *listMessage) error {
	list := a.lists[ownerID]
	if m.sequence == 1 {
		list = &connectionList{connections: map[flowKey]flowState{}, origin: m.origin}
	}
	if list == nil || m.sequence != list.sequence+1 {
		return errors.New("the node lacks an earlier part of the list")
	}
	list.sequence = m.sequence
	list.receivedAt = time.Now()
	list.numChanges += len(m.changes)
	for _, c := range m.changes {
		switch {
		case c.state == flowEnded:
			delete(list.connections, c.key)
		case len(list.connections) < maxListedConnections+maxChangesPerInterval: // the ended ones may follow later
			list.connections[c.key] = c.state
		}
	}
	if a.lists == nil {
		a.lists = map[string]*connectionList{}
	}
	a.lists[ownerID] = list
	if len(list.connections) == 0 {
		delete(a.lists, ownerID)
	}
	return nil
}
