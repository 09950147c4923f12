package steering

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/transport"
)

const (
	// listSilence is how long the owner of a list must have sent nothing before its connections count as lost.
	listSilence = 3 * publishInterval
	// listLifetime is how long a list waits for this node to get the address.
	listLifetime = 30 * time.Second

	promptInterval = 100 * time.Millisecond
	// promptsPerInterval stays below netif.MaxPromptsPerSec, however the intervals fall into seconds.
	promptsPerInterval = 2000
)

// promptDelays returns the pauses between the rounds of prompts, because a prompt or its answer may get lost. A router sends some
// answers to a crashed node until its BGP session times out.
func promptDelays(isRouted bool) []time.Duration {
	if isRouted {
		return []time.Duration{time.Second, 2 * time.Second, 4 * time.Second, 5 * time.Second}
	}
	return []time.Duration{time.Second, 2 * time.Second}
}

// connectionList is the copy of another node's long connections.
type connectionList struct {
	connections map[flowKey]struct{}
	ownerName   string
	sequence    uint64
	receivedAt  time.Time
}

func (s *Service) handleConnections(ctx context.Context, body []byte) ([]byte, error) {
	m, err := decodeListMessage(body)
	if err != nil {
		return nil, err
	}
	a := s.findAddress(m.addr)
	if a == nil {
		return nil, errors.New("the node does not keep the connections of this address")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(a.lists) == 0 {
		a.lists = map[string]*connectionList{}
		s.wakeLoop()
	}
	return nil, a.updateList(transport.CallerID(ctx), &m)
}

func (a *address) updateList(ownerID string, m *listMessage) error {
	list := a.lists[ownerID]
	if m.sequence == 1 {
		list = &connectionList{connections: map[flowKey]struct{}{}}
	}
	if list == nil || m.sequence != list.sequence+1 {
		return errors.New("the node lacks an earlier part of the list")
	}
	list.sequence = m.sequence
	list.receivedAt = time.Now()
	for _, c := range m.changes {
		switch {
		case !c.isOpen:
			delete(list.connections, c.key)
		case len(list.connections) < maxListedConnections+maxChangesPerInterval: // the ended ones may follow later
			list.connections[c.key] = struct{}{}
		}
	}
	a.lists[ownerID] = list
	if len(list.connections) == 0 {
		delete(a.lists, ownerID)
	}
	return nil
}

// promptJob prompts the clients of one list.
type promptJob struct {
	connections []netif.Flow
	next        int // the index of the first that this round has not prompted
	dueAt       time.Time
	delays      []time.Duration // before the remaining rounds
	hasFailed   bool
}

// findLostConnections begins to prompt the clients of each list whose packets this node gets, but cannot pass on.
func (s *Service) findLostConnections(a *address) {
	getsPackets := a.holds() || (a.isRouted && a.serves)
	for id, list := range a.lists {
		silence := time.Since(list.receivedAt)
		if silence > listLifetime {
			delete(a.lists, id)
		}
		owner := s.peer(id)
		if owner.isAlive {
			list.ownerName = owner.name
		}
		isSearched := owner.offerFor(a.addr).IsActive && a.paths[id] != nil && !owner.isSilent(a.paths[id])
		if !getsPackets || isSearched || silence < listSilence || silence > listLifetime {
			continue
		}
		delete(a.lists, id)
		job := &promptJob{delays: promptDelays(a.isRouted)}
		for key := range maps.Keys(list.connections) {
			job.connections = append(job.connections, key.flow())
		}
		a.prompts = append(a.prompts, job)
		s.logf(errorlog.Notice, a, "prompting the clients of %d connections that node %s has lost", len(job.connections), cmp.Or(list.ownerName, id))
	}
}

// sendPrompts sends the next batch of prompts. The first round of each job has priority over repetitions.
func (s *Service) sendPrompts(a *address) {
	var job *promptJob
	for _, j := range a.prompts {
		if !time.Now().Before(j.dueAt) && (job == nil || len(j.delays) > len(job.delays)) {
			job = j
		}
	}
	if job == nil {
		return
	}
	if job.next == len(job.connections) { // the answers to the last round have arrived
		a.prompts = slices.DeleteFunc(a.prompts, func(j *promptJob) bool { return j == job })
		return
	}
	if time.Since(s.promptedAt) >= promptInterval {
		s.promptedAt = time.Now()
		s.promptsLeft = promptsPerInterval
	}
	end := min(job.next+s.promptsLeft, len(job.connections))
	s.promptsLeft -= end - job.next
	batch := slices.DeleteFunc(slices.Clone(job.connections[job.next:end]), func(f netif.Flow) bool {
		return !f.IsValidFor(a.addr) || !a.ports.has(netif.TCP, f.Port)
	})
	err := a.err
	if err == nil {
		err = s.openSteerer()
	}
	if err == nil && len(batch) > 0 {
		err = s.steerer.Prompt(a.addr, batch)
	}
	if err != nil && !job.hasFailed {
		job.hasFailed = true
		s.logf(errorlog.Warn, a, "cannot prompt clients: %v", err)
	}
	job.advance(end)
}

func (j *promptJob) advance(next int) {
	j.next = next
	switch {
	case j.next < len(j.connections):
	case len(j.delays) == 0:
		j.dueAt = time.Now().Add(time.Second)
	default:
		j.next = 0
		j.dueAt = time.Now().Add(j.delays[0])
		j.delays = j.delays[1:]
	}
}
