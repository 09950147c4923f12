package gossip

import (
	"sync"
	"time"
)

// dispatcher queues events for the callbacks in Options. It keeps only the latest change of each item, so the backlog
// is bounded by the size of the tables, however slow a callback is.
type dispatcher struct {
	mu             sync.Mutex
	wake           chan struct{}
	membersChanged bool
	inSync         bool
	records        map[recordKey]Record
	sessions       []sessionBatch
	numSessions    int
}

// recordKey identifies a record across all nodes.
type recordKey struct {
	node string
	slot
}

type sessionBatch struct {
	zone string
	list []Session
}

const maxPendingSessions = 1 << 17 // beyond this, senders get backpressure

func newDispatcher() *dispatcher {
	return &dispatcher{wake: make(chan struct{}, 1)}
}

// update runs f under the lock and wakes dispatchLoop.
func (d *dispatcher) update(f func()) {
	d.mu.Lock()
	f()
	d.mu.Unlock()
	signal(d.wake)
}

// signal does a non-blocking send on a channel of capacity one.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// queueMembers schedules a call of OnMembers.
func (d *dispatcher) queueMembers() { d.update(func() { d.membersChanged = true }) }

// queueInSync schedules a call of OnFresh.
func (d *dispatcher) queueInSync() { d.update(func() { d.inSync = true }) }

// queueRecords queues new records for OnReports and OnRecords.
func (d *dispatcher) queueRecords(b batch) {
	if len(b.entries) == 0 {
		return
	}
	list := b.records()
	d.update(func() {
		if d.records == nil {
			d.records = make(map[recordKey]Record, len(list))
		}
		for _, r := range list {
			d.records[recordKey{r.Node, slot{r.Kind, r.Key}}] = r
		}
	})
}

// queueSessions queues sessions for OnSessions. It returns false if too many are pending.
func (d *dispatcher) queueSessions(zone string, list []Session) (ok bool) {
	d.update(func() {
		if ok = d.numSessions < maxPendingSessions; ok {
			d.sessions, d.numSessions = append(d.sessions, sessionBatch{zone, list}), d.numSessions+len(list)
		}
	})
	return ok
}

// dispatchLoop runs the callbacks until Close.
func (g *Gossip) dispatchLoop() {
	d := g.dispatcher
	for {
		select {
		case <-d.wake:
		case <-g.ctx.Done():
			return
		}
		d.mu.Lock()
		list, inSync, records, sessions := d.membersChanged, d.inSync, d.records, d.sessions
		d.membersChanged, d.inSync, d.records, d.sessions, d.numSessions = false, false, nil, nil, 0
		d.mu.Unlock()
		if list && g.o.OnMembers != nil {
			g.o.OnMembers(g.members.all())
		}
		g.dispatchRecords(records)
		if inSync && g.o.OnFresh != nil {
			g.o.OnFresh(g.aliveIDs())
		}
		for _, s := range sessions {
			if g.o.OnSessions != nil {
				g.o.OnSessions(s.zone, s.list)
			}
		}
	}
}

// dispatchRecords routes records to OnReports or OnRecords by kind.
func (g *Gossip) dispatchRecords(records map[recordKey]Record) {
	var reports []Report
	var custom []Record
	for at, r := range records {
		switch {
		case at.kind == kindReport:
			if report, err := r.report(); err == nil {
				reports = append(reports, report)
			} else {
				g.logger.reject(&g.counts.malformed, r.Node, "a malformed report")
			}
		case at.kind >= KindCustom:
			custom = append(custom, r)
		}
	}
	if len(reports) > 0 && g.o.OnReports != nil {
		g.o.OnReports(reports)
	}
	if len(custom) > 0 && g.o.OnRecords != nil {
		g.o.OnRecords(custom)
	}
}

func (g *Gossip) aliveIDs() []string {
	var ids []string
	for _, id := range g.members.others() {
		ids = append(ids, id.String())
	}
	return ids
}

// markInSync records that anti-entropy found no missing records.
func (g *Gossip) markInSync() {
	g.lastInSync.Store(time.Now().UnixNano())
	g.dispatcher.queueInSync()
}
