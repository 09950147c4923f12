package notify

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/placement"
)

const (
	// failoverPollInterval is short, because a node that has crashed may soon be back.
	failoverPollInterval = 250 * time.Millisecond
	// faultWindow is how far apart a move and a fault of the previous holder can be for the move to be a failover.
	faultWindow = 5 * time.Second
	// failoverLifetime is how long a node keeps a failover, in case it becomes the sender.
	failoverLifetime = 2 * time.Minute
	// failoverTolerance is by how much the times at which two nodes find a failover may differ.
	failoverTolerance = 10 * time.Second
)

// failoverWatch finds the virtual IPs that move because their holder has failed, as opposed to a drain, a shutdown or the return of a node.
// Every node with a program runs it, because the failed holder may be the sender.
type failoverWatch struct {
	mu        sync.Mutex
	holders   map[string]admin.Node // the last single holder of each address
	faults    map[nodeRun]fault
	moves     []move // within faultWindow, and not yet explained by a fault
	failovers map[string]admin.Problem

	// replaced has the node from which this one has taken each address, until that node is seen without the address.
	replaced map[string]nodeRun
	// returns are the addresses that this node has left to such a node. No other node may have noticed that both held them.
	returns map[string]admin.Problem
}

// nodeRun is one run of weir on a node. A fault of a later run, such as being slow to start, explains no move.
type nodeRun struct {
	id   string
	boot uint64
}

func runOf(n *admin.Node) nodeRun { return nodeRun{id: n.ID, boot: n.Boot} }

type fault struct {
	cause    string
	lastSeen time.Time
}

type move struct {
	address  string
	from, to admin.Node
	at       time.Time
}

func (s *Service) watchFailovers(ctx context.Context) {
	if s.cluster.Config() == nil {
		<-ctx.Done()
		return
	}
	for tick.Await(ctx, s.scaled(failoverPollInterval)) {
		var claimants []placement.Node
		if len(s.cluster.Config().Addresses) > 0 {
			self, others := s.failover.Nodes()
			claimants = append(others, self)
		}
		s.failovers.update(time.Now(), s.env.AllNodes(), claimants)
	}
}

func (w *failoverWatch) update(now time.Time, nodes []admin.Node, claimants []placement.Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.holders == nil {
		w.holders = map[string]admin.Node{}
		w.faults = map[nodeRun]fault{}
		w.failovers = map[string]admin.Problem{}
		w.replaced = map[string]nodeRun{}
		w.returns = map[string]admin.Problem{}
	}
	holders := map[string][]admin.Node{}
	for _, n := range nodes {
		for _, address := range n.VirtualIPs {
			holders[address] = append(holders[address], n)
		}
		if cause := faultOf(&n, claimants); cause != "" {
			w.faults[runOf(&n)] = fault{cause: cause, lastSeen: now}
		}
	}
	for address, list := range holders {
		if len(list) > 1 {
			continue
		}
		if previous, known := w.holders[address]; known && previous.ID != list[0].ID {
			w.addMove(move{address: address, from: previous, to: list[0], at: now})
		}
		w.holders[address] = list[0]
	}
	w.forget(now, nodes)
	var unexplained []move
	for _, m := range w.moves {
		if f, found := w.faults[runOf(&m.from)]; found {
			p := m.problem("has failed over to", "node "+m.from.String()+" "+f.cause)
			w.failovers[p.ID] = p
		} else if now.Sub(m.at) < faultWindow {
			unexplained = append(unexplained, m)
		}
	}
	w.moves = unexplained
}

func (w *failoverWatch) addMove(m move) {
	if m.from.Self && w.replaced[m.address] == runOf(&m.to) {
		p := m.problem("is back on", "that node was cut off and has kept it, so node "+m.from.String()+" has released it")
		p.Action = "check the network between the nodes"
		w.returns[p.ID] = p
		delete(w.replaced, m.address)
		return
	}
	delete(w.replaced, m.address)
	if m.to.Self {
		w.replaced[m.address] = runOf(&m.from)
	}
	w.moves = append(w.moves, m)
}

// forget drops what is outdated.
func (w *failoverWatch) forget(now time.Time, nodes []admin.Node) {
	maps.DeleteFunc(w.faults, func(_ nodeRun, f fault) bool { return now.Sub(f.lastSeen) > faultWindow })
	isOld := func(_ string, p admin.Problem) bool { return now.Sub(p.Since) > failoverLifetime }
	maps.DeleteFunc(w.failovers, isOld)
	maps.DeleteFunc(w.returns, isOld)
	maps.DeleteFunc(w.replaced, func(address string, run nodeRun) bool {
		return slices.ContainsFunc(nodes, func(n admin.Node) bool {
			return n.ID == run.id && n.Alive && !slices.Contains(n.VirtualIPs, address)
		})
	})
}

// faultOf returns why a node would lose its addresses against the operator's will, or "".
func faultOf(n *admin.Node, claimants []placement.Node) string {
	switch {
	case n.Stopped, n.Draining:
		return ""
	case !n.Alive:
		return "is unreachable"
	case n.NotReadyReason != "":
		return n.NotReadyReason
	case n.IsImpaired():
		return "is impaired"
	}
	i := slices.IndexFunc(claimants, func(other placement.Node) bool { return other.ID == n.ID })
	if i >= 0 && slices.ContainsFunc(claimants[i].Claims, placement.Claim.IsLastResort) {
		return "has lost its link, or its hook has failed"
	}
	return ""
}

func (m *move) problem(verb, cause string) admin.Problem {
	text := fmt.Sprintf("virtual IP %s %s node %s", m.address, verb, m.to.String())
	p := problemKinds.New(kindFailover, m.address, text, cause, m.from.String())
	p.Since = m.at.UTC().Truncate(time.Millisecond)
	return p
}

// addTo records the failovers that no sender has recorded.
func (w *failoverWatch) addTo(l ledger, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	l.addMoves(w.failovers, now)
}

// addReturnsTo records the returns. This node does that even if it is not the sender, which then merges its ledger.
func (w *failoverWatch) addReturnsTo(l ledger, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	l.addMoves(w.returns, now)
}

// addMoves records the moves that l lacks. They are problems that end as they start.
func (l ledger) addMoves(moves map[string]admin.Problem, now time.Time) {
	for id, p := range moves {
		isRecorded := l[id].Updated >= p.Since.Add(-failoverTolerance).UnixMilli()
		if !isRecorded && l.open(p, now) {
			l.end(id, p.Since, now)
		}
	}
}
