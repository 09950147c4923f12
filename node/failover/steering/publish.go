package steering

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/failover/placement"
)

// A node looks at its connections at an interval, so that a request pays nothing. It sends the changes to the nodes that would get the
// address after its crash. A message without changes shows that the copy is current, also if the list is empty.

const (
	publishInterval = 500 * time.Millisecond
	// minListedAge and publishInterval add up to less than a second.
	minListedAge = 400 * time.Millisecond
	// maxListedConnections applies to each address of a node, and maxChangesPerInterval to all that it sends to one node.
	maxListedConnections  = 100_000
	maxChangesPerInterval = 4096

	numRecipients = 2
	// recipientRetryInterval is the pause after a second failure in a row of a list that is longer than maxCheapList.
	recipientRetryInterval = 5 * time.Second
	maxCheapList           = 256
	// oldProcessScanInterval is the time between two looks at the connections of old processes.
	oldProcessScanInterval = 2 * time.Second
)

// listPublisher sends the connections of one address.
type listPublisher struct {
	addr        netip.Addr
	connections map[flowKey]listedConnection
	round       uint32
	recipients  [numRecipients]recipient

	ofOldProcesses map[flowKey]bool // nil until they have been read
	scannedAt      time.Time
}

type listedConnection struct {
	seenInRound uint32
	work        client.Work // in that round
	state       flowState
	sent        [numRecipients]flowState
}

// recipient is a node that has a copy of the list.
type recipient struct {
	id       string
	sequence uint64 // of the last message; 0 if the next one replaces the copy
	length   int    // of the copy
	result   chan error
	failures int
	failedAt time.Time
	isOld    bool // COMPAT(0.3.0): it has refused listVersion
}

func (s *Service) publishConnections(ctx context.Context) {
	var calls sync.WaitGroup
	defer calls.Wait()
	publishers := map[netip.Addr]*listPublisher{}
	for tick.Sleep(ctx, publishInterval) {
		// A node that has lost an address stops without a last message, because its clients may not have learned of that.
		served := s.snapshot.Load().served
		maps.DeleteFunc(publishers, func(addr netip.Addr, _ *listPublisher) bool { return served[addr] == nil })
		if len(served) == 0 {
			continue
		}
		for addr := range served {
			if publishers[addr] == nil {
				publishers[addr] = &listPublisher{addr: addr, connections: map[flowKey]listedConnection{}}
			}
			publishers[addr].round++
		}
		s.listConnections(publishers)
		budgets := map[string]int{}
		for addr, p := range publishers {
			p.setRecipients(s.recipientsOf(addr, served[addr]))
			for i := range p.recipients {
				if message := p.nextMessage(i, budgets); message != nil {
					message.origin = s.origin.Load()
					s.sendList(ctx, &calls, &p.recipients[i], message)
				}
			}
			p.dropEnded()
		}
	}
}

func (s *Service) listConnections(publishers map[netip.Addr]*listPublisher) {
	acceptedBefore := time.Now().Add(-minListedAge)
	for c := range s.balancer.Clients() {
		if (c.IsUDP && c.Work == client.NoWork) || c.Start.After(acceptedBefore) {
			continue
		}
		flow := netif.Flow{Client: c.Remote, Port: c.Local.Port()}
		if p := publishers[c.Local.Addr()]; p != nil && flow.IsValidFor(p.addr) {
			key := keyOf(flow)
			key.isQUIC = c.IsUDP
			p.see(key, c.Work)
		}
	}
	hasOldProcesses := s.opts.HasOldProcesses()
	for _, p := range publishers {
		if !hasOldProcesses {
			p.ofOldProcesses = nil
			continue
		}
		if time.Since(p.scannedAt) >= oldProcessScanInterval {
			s.scanOldProcesses(p)
		}
		for key := range p.ofOldProcesses {
			if p.connections[key].seenInRound != p.round {
				p.see(key, client.FirstWork) // an old process keeps few idle connections for long
			}
		}
	}
}

// scanOldProcesses finds the connections that the kernel has had since the first scan. Old processes accept no more.
func (s *Service) scanOldProcesses(p *listPublisher) {
	var flows []netif.Flow
	ports := portsOf(p.addr, s.balancer.Listeners()).TCP
	s.locked(func() {
		if s.ctx != nil && s.openSteerer() == nil {
			flows, _ = s.steerer.Connections(p.addr, ports, false) // without sock_diag, their clients are not prompted
		}
	})
	remaining := map[flowKey]bool{}
	for _, f := range flows {
		if key := keyOf(f); f.IsValidFor(p.addr) && (p.ofOldProcesses == nil || p.ofOldProcesses[key]) {
			remaining[key] = true
		}
	}
	p.ofOldProcesses = remaining
	p.scannedAt = time.Now()
}

// see lists a connection that is older than minListedAge. It is long if its work has lasted for that time, or since the last round.
func (p *listPublisher) see(key flowKey, work client.Work) {
	c, isListed := p.connections[key]
	if !isListed && len(p.connections) >= maxListedConnections {
		return
	}
	c.state = flowShort
	if work == client.FirstWork || (work != client.NoWork && work == c.work) {
		c.state = flowLong
	}
	c.work = work
	c.seenInRound = p.round
	p.connections[key] = c
}

// recipientsOf returns the nodes that get the packets of an address if this one crashes, and then the first of them too.
func (s *Service) recipientsOf(addr netip.Addr, served *servedAddr) (ids []string) {
	if served.isRouted {
		return served.servers[:min(len(served.servers), numRecipients)]
	}
	_, others := s.failover.Nodes()
	for range numRecipients {
		next := cmp.Or(placement.AssignVIPs(others)[addr], placement.LastResort(addr, others), drainedNode(addr, others))
		if next == "" {
			break
		}
		ids = append(ids, next)
		others = slices.DeleteFunc(others, func(n placement.Node) bool { return n.ID == next })
	}
	return ids
}

// drainedNode returns a node that could take an address once an operator has returned it to service, or "".
func drainedNode(addr netip.Addr, nodes []placement.Node) string {
	for _, n := range nodes {
		if _, canHold := n.Claim(addr); canHold && n.Alive {
			return n.ID
		}
	}
	return ""
}

// setRecipients replaces the recipients that are not in ids. Their copies expire.
func (p *listPublisher) setRecipients(ids []string) {
	added := slices.DeleteFunc(slices.Clone(ids), func(id string) bool {
		return slices.ContainsFunc(p.recipients[:], func(r recipient) bool { return r.id == id })
	})
	for i, r := range p.recipients {
		if slices.Contains(ids, r.id) || (r.id == "" && len(added) == 0) {
			continue
		}
		p.recipients[i] = recipient{}
		p.forgetCopy(i)
		if len(added) > 0 {
			p.recipients[i].id = added[0]
			added = added[1:]
		}
	}
}

func (p *listPublisher) forgetCopy(i int) {
	p.recipients[i].sequence = 0
	p.recipients[i].length = 0
	for key, c := range p.connections {
		if c.sent[i] != flowEnded {
			c.sent[i] = flowEnded
			p.connections[key] = c
		}
	}
}

// isReady reports whether recipient i may get a message. After a failure, the state of its copy is unknown.
func (p *listPublisher) isReady(i int) bool {
	r := &p.recipients[i]
	select {
	case err := <-r.result:
		r.result = nil
		if err == nil {
			r.failures = 0
			break
		}
		if r.length > maxCheapList {
			r.failures++
		}
		r.isOld = strings.Contains(err.Error(), errMalformedList.Error())
		if r.isOld {
			r.failures = 0
		}
		r.failedAt = time.Now()
		p.forgetCopy(i)
	default:
	}
	return r.id != "" && r.result == nil && (r.failures < 2 || time.Since(r.failedAt) >= recipientRetryInterval)
}

// nextMessage returns the changes for recipient i, or nil. budgets has the number of changes that each node has got in this round.
func (p *listPublisher) nextMessage(i int, budgets map[string]int) *listMessage {
	if !p.isReady(i) {
		return nil
	}
	r := &p.recipients[i]
	m := &listMessage{version: listVersion, addr: p.addr}
	if r.isOld {
		m.version = oldListVersion
	}
	for key, c := range p.connections {
		state := c.state
		isOmitted := key.isQUIC && (state != flowLong || r.isOld)
		if isOmitted || c.seenInRound != p.round {
			state = flowEnded
		}
		if state == c.sent[i] {
			continue
		}
		if budgets[r.id] == maxChangesPerInterval {
			break
		}
		budgets[r.id]++
		switch flowEnded {
		case c.sent[i]:
			r.length++
		case state:
			r.length--
		}
		c.sent[i] = state
		p.connections[key] = c
		m.changes = append(m.changes, listChange{key: key, state: state})
	}
	isEmpty := r.length == 0 && len(m.changes) == 0
	if isEmpty && (r.isOld || budgets[r.id] == maxChangesPerInterval) { // it would not need the message, or be misled by it
		return nil
	}
	r.sequence++
	m.sequence = r.sequence
	if r.length == 0 { // the recipient deletes the copy
		r.sequence = 0
	}
	return m
}

func (p *listPublisher) dropEnded() {
	maps.DeleteFunc(p.connections, func(_ flowKey, c listedConnection) bool {
		return c.seenInRound != p.round && c.sent == [numRecipients]flowState{}
	})
}

func (s *Service) sendList(ctx context.Context, calls *sync.WaitGroup, r *recipient, m *listMessage) {
	id := r.id
	result := make(chan error, 1)
	r.result = result
	calls.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, 2*callTimeout)
		defer cancel()
		result <- s.env.Tasks.Run("connection lists", func() error {
			_, err := s.cluster.Call(ctx, id, rpcConnections, m.encode())
			return err
		})
	})
}
