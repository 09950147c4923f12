package steering

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/failover/netif"
)

// rpcLostConnections takes a listMessage with connections that the caller has reset, although the reset may not reach their clients.
const rpcLostConnections = "lost-connections"

const (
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

// promptJob prompts the clients of one list.
type promptJob struct {
	connections []netif.Flow
	next        int // the index of the first that this round has not prompted
	dueAt       time.Time
	delays      []time.Duration // before the remaining rounds
	hasFailed   bool
}

func (a *address) addPrompts(connections []netif.Flow) {
	a.prompts = append(a.prompts, &promptJob{connections: connections, delays: promptDelays(a.isRouted)})
}

// selectOwnFlows removes the connections that do not lead to one of this node's ports.
func (a *address) selectOwnFlows(protocol netif.Protocol, flows []netif.Flow) []netif.Flow {
	return slices.DeleteFunc(flows, func(f netif.Flow) bool { return !f.IsValidFor(a.addr) || !a.ports.has(protocol, f.Port) })
}

// reportLostConnections asks a peer to prompt the clients of connections.
func (s *Service) reportLostConnections(a *address, id string, flows []netif.Flow) {
	parent := s.ctx
	s.calls.Go(func() {
		defer s.env.Tasks.Recover("packet steering")
		for chunk := range slices.Chunk(flows, maxChangesPerInterval) {
			m := listMessage{version: listVersion, addr: a.addr}
			for _, f := range chunk {
				m.changes = append(m.changes, listChange{key: keyOf(f)})
			}
			ctx, cancel := context.WithTimeout(parent, 2*callTimeout)
			_, err := s.cluster.Call(ctx, id, rpcLostConnections, m.encode())
			cancel()
			if err != nil { // the clients then notice when they send
				return
			}
		}
	})
}

func (s *Service) handleLostConnections(_ context.Context, body []byte) ([]byte, error) {
	m, a, err := s.decodeListFor(body)
	if err != nil {
		return nil, err
	}
	var flows []netif.Flow
	for _, c := range m.changes {
		flows = append(flows, c.key.flow())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if a.getsClients() {
		a.addPrompts(flows)
		s.wakeLoop()
	}
	return nil, nil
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
	batch := a.selectOwnFlows(netif.TCP, slices.Clone(job.connections[job.next:end]))
	err := a.err
	if err == nil {
		err = s.openSteerer()
	}
	if err == nil && len(batch) > 0 {
		err = s.steerer.Prompt(a.addr, batch)
	}
	if errors.Is(err, netif.ErrBusy) {
		return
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
