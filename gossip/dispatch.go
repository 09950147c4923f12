package gossip

import (
	"sync"
	"time"
)

// eventDispatcher queues events for the callbacks in Options. It keeps only the latest change of each item, such as a
// record, so the backlog is bounded by the number of items, however slow a callback is.
type eventDispatcher struct {
	mu                 sync.Mutex
	wake               chan struct{}
	membersChanged     bool
	inSyncEventPending bool
	pendingRecords     map[recordKey]Record
	pendingSessions    []sessionBatch
	numPendingSessions int
}

// recordKey identifies a record across all nodes.
type recordKey struct {
	node string
	recordKindAndKey
}

type sessionBatch struct {
	zone     string
	sessions []StickySession
}

const maxPendingSessions = 1 << 17 // beyond this many undelivered sticky sessions, sending nodes get backpressure

// membersEventPausePerNode spaces the calls of OnMembersChanged in a large cluster. Each reassigns all health checks, and a cluster that
// starts has several changes per node.
const membersEventPausePerNode = 10 * time.Millisecond

func newDispatcher() *eventDispatcher {
	return &eventDispatcher{wake: make(chan struct{}, 1)}
}

// updateAndWake runs f under the lock and wakes dispatchLoop.
func (d *eventDispatcher) updateAndWake(f func()) {
	defer notifyChan(d.wake)
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
}

// notifyChan does a non-blocking send on a channel of capacity one.
func notifyChan(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// queueMembersEvent schedules a call of OnMembersChanged.
func (d *eventDispatcher) queueMembersEvent() { d.updateAndWake(func() { d.membersChanged = true }) }

// queueInSyncEvent schedules a call of OnRecordsInSync.
func (d *eventDispatcher) queueInSyncEvent() { d.updateAndWake(func() { d.inSyncEventPending = true }) }

// queueRecords queues new records for OnHealthReports and OnRecords.
func (d *eventDispatcher) queueRecords(b recordBatch) {
	if len(b.entries) == 0 {
		return
	}
	list := b.records()
	d.updateAndWake(func() {
		if d.pendingRecords == nil {
			d.pendingRecords = make(map[recordKey]Record, len(list))
		}
		for _, r := range list {
			d.pendingRecords[recordKey{r.OriginNode, recordKindAndKey{r.Kind, r.Key}}] = r
		}
	})
}

// queueSessions queues sticky sessions for OnStickySessions. It returns false if too many are pending.
func (d *eventDispatcher) queueSessions(zone string, list []StickySession) (ok bool) {
	d.updateAndWake(func() {
		ok = d.numPendingSessions < maxPendingSessions
		if ok {
			d.pendingSessions = append(d.pendingSessions, sessionBatch{zone, list})
			d.numPendingSessions = d.numPendingSessions + len(list)
		}
	})
	return ok
}

// dispatchLoop runs the callbacks until Close. A panic in one of them does not discard the events of the others.
func (g *Gossip) dispatchLoop() {
	d := g.dispatcher
	var membersPause <-chan time.Time // not nil while changes of members are held back
	for {
		select {
		case <-d.wake:
		case <-membersPause:
			membersPause = nil
		case <-g.ctx.Done():
			return
		}
		d.mu.Lock()
		list := d.membersChanged && membersPause == nil
		inSync := d.inSyncEventPending
		records := d.pendingRecords
		sessions := d.pendingSessions
		d.membersChanged = d.membersChanged && !list
		d.inSyncEventPending = false
		d.pendingRecords = nil
		d.pendingSessions = nil
		d.numPendingSessions = 0
		d.mu.Unlock()
		if list && g.opts.OnMembersChanged != nil {
			members := g.members.all()
			if len(members) > maxFullMeshNodes {
				membersPause = time.After(membersEventPausePerNode * time.Duration(g.pacedSize()))
			}
			g.opts.Tasks.Do("member change handler", func() { g.opts.OnMembersChanged(members) })
		}
		g.dispatchRecords(records)
		if inSync && g.opts.OnRecordsInSync != nil {
			g.opts.Tasks.Do("health report handler", func() { g.opts.OnRecordsInSync(g.aliveIDs()) })
		}
		for _, s := range sessions {
			if g.opts.OnStickySessions != nil {
				g.opts.Tasks.Do("sticky session handler", func() { g.opts.OnStickySessions(s.zone, s.sessions) })
			}
		}
	}
}

// dispatchRecords routes records to OnHealthReports or OnRecords by kind.
func (g *Gossip) dispatchRecords(records map[recordKey]Record) {
	var reports []HealthReport
	var custom []Record
	for at, r := range records {
		switch {
		case at.kind == kindHealthReport:
			if report, err := r.decodeReport(); err == nil {
				reports = append(reports, report)
			} else {
				g.logger.logRejection(&g.counters.malformedMessages, r.OriginNode, "malformed health report")
			}
		case at.kind >= MinCustomRecordKind:
			custom = append(custom, r)
		}
	}
	if len(reports) > 0 && g.opts.OnHealthReports != nil {
		g.opts.Tasks.Do("health report handler", func() { g.opts.OnHealthReports(reports) })
	}
	if len(custom) > 0 && g.opts.OnRecords != nil {
		g.opts.Tasks.Do("gossip record handler", func() { g.opts.OnRecords(custom) })
	}
}

func (g *Gossip) aliveIDs() []string {
	var ids []string
	for _, id := range g.members.otherAliveIDs() {
		ids = append(ids, id.String())
	}
	return ids
}

// markRecordsInSync records that a sync with another member found no missing records, and schedules Options.OnRecordsInSync.
func (g *Gossip) markRecordsInSync() {
	g.lastInSyncUnixNanos.Store(time.Now().UnixNano())
	g.dispatcher.queueInSyncEvent()
}
