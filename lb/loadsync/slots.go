package loadsync

import (
	"cmp"
	"slices"
	"time"
)

// minSpareSlots is how many unused slots a member gets in advance if the limit allows it. A busy member gets more.
const minSpareSlots = 16

// overdrawn is the WaitStart that makes all members return each slot after its request.
const overdrawn = -NotWaiting

// server holds the loans of one upstream server.
type server struct {
	key   Key
	loans []*loan
}

// loan is the coordinator's side of an Account.
type loan struct {
	server *server
	holder *memberZone
	use    Use
	since  WaitStart
	held   int32 // includes the slots in transit

	hasChanged  bool
	unsent      int32 // slots that are lent, but in no update yet
	capacity    int32
	othersSince WaitStart
}

// setSlots stores a member's use of its servers, and lends the slots that are free.
func (mz *memberZone) setSlots(r *ZoneReport, pause time.Duration) {
	z := mz.zone
	now := z.coordinator.now()
	var changed []*server
	hasClosed := false
	for _, s := range r.Slots {
		l := mz.loanOf(s.Key)
		l.use = s.Use
		l.since = waitStartOf(s.Waiting, now)
		l.held = max(0, l.held+s.HeldDelta)
		changed = append(changed, l.server)
		if s.Use.Limit <= 0 {
			l.close()
			hasClosed = true
		}
	}
	if hasClosed {
		z.dropUnusedServers()
	}
	// A queue can use any server, so a change of its demand concerns them all.
	if mz.demand != r.Demand || slices.ContainsFunc(z.members, func(other *memberZone) bool { return other.demand > other.lent }) {
		changed = z.servers
	}
	mz.demand = r.Demand
	z.lend(changed, pause)
}

func (mz *memberZone) loanOf(key Key) *loan {
	if l := mz.loans[key]; l != nil {
		return l
	}
	z := mz.zone
	s := z.serverByKey[key]
	if s == nil {
		s = &server{key: key}
		z.serverByKey[key] = s
		z.servers = append(z.servers, s)
	}
	l := &loan{server: s, holder: mz, capacity: -1, othersSince: NotWaiting}
	s.loans = append(s.loans, l)
	mz.loans[key] = l
	return l
}

// close takes all slots of the loan back.
func (l *loan) close() {
	l.holder.lent -= int64(l.unsent)
	l.hasChanged = false
	l.server.loans = slices.DeleteFunc(l.server.loans, func(other *loan) bool { return other == l })
	delete(l.holder.loans, l.server.key)
}

func (z *zoneState) dropUnusedServers() {
	for _, s := range z.servers {
		if len(s.loans) == 0 {
			delete(z.serverByKey, s.key)
		}
	}
	z.servers = slices.DeleteFunc(z.servers, func(s *server) bool { return len(s.loans) == 0 })
}

// lend hands out the free slots of some servers, and tells the members who still waits for them.
func (z *zoneState) lend(servers []*server, pause time.Duration) {
	if !z.coordinator.lends() {
		return
	}
	for _, s := range servers {
		s.lend()
	}
	for _, s := range servers {
		s.publish(pause)
	}
}

// available returns how many slots nobody holds, and how many no request uses. If the configurations differ, the lowest limit applies.
// That of an old process does not, because it is never reloaded.
func (s *server) available() (free, unused int32) {
	var limit, oldLimit, held, active int32
	for _, l := range s.loans {
		held += l.held
		active += l.use.Active
		if l.holder.member.isOld {
			oldLimit = l.use.Limit
		} else if limit == 0 || l.use.Limit < limit {
			limit = l.use.Limit
		}
	}
	limit = cmp.Or(limit, oldLimit)
	return limit - held, limit - active
}

// lend serves the waiting members, oldest request first. If slots remain, it lends some in advance.
func (s *server) lend() {
	free, unused := s.available()
	for free > 0 {
		l := s.oldestWaiting(nil)
		if l == nil {
			break
		}
		n := int32(min(int64(free), l.need()))
		l.add(n, Urgent)
		free -= n
	}
	for _, l := range s.loans {
		wanted := min(unused/int32(len(s.loans)), l.use.Active+minSpareSlots)
		spare := l.held - l.use.Active
		if n := min(free, wanted-spare); n > 0 && spare <= wanted/2 && l.holder.member.isConnected() {
			l.add(n, MinPause)
			free -= n
		}
	}
}

// need returns how many more slots the member's waiting requests could use.
func (l *loan) need() int64 {
	if l.since == NotWaiting || !l.holder.member.isConnected() {
		return 0
	}
	need := int64(max(0, l.use.Active+l.use.Claims-l.held))
	if l.use.Queued {
		need += max(0, l.holder.demand-l.holder.lent)
	}
	return need
}

// oldestWaiting returns the loan that has the next turn, or nil.
func (s *server) oldestWaiting(except *loan) (oldest *loan) {
	for _, l := range s.loans {
		if l == except || l.need() == 0 {
			continue
		}
		if oldest == nil || l.since < oldest.since {
			oldest = l
		}
	}
	return oldest
}

func (l *loan) add(n int32, pause time.Duration) {
	l.held += n
	l.unsent += n
	l.holder.lent += int64(n)
	l.schedule(pause)
}

func (l *loan) schedule(pause time.Duration) {
	if !l.hasChanged {
		l.hasChanged = true
		l.holder.changedLoans = append(l.holder.changedLoans, l)
	}
	l.holder.schedule(pause)
}

// publish schedules an update for each member whose view of the others is outdated.
func (s *server) publish(pause time.Duration) {
	free, unused := s.available()
	oldest := s.oldestWaiting(nil)
	for _, l := range s.loans {
		next := oldest
		if next == l {
			next = s.oldestWaiting(l)
		}
		switch {
		case free < 0:
			l.setOthersSince(overdrawn)
		case next == nil || l.held == 0:
			l.setOthersSince(NotWaiting)
		default:
			l.setOthersSince(next.since)
		}
		if capacity := max(0, unused+l.use.Active); capacity != l.capacity {
			l.capacity = capacity
			l.schedule(pause)
			if l.use.Claims > 0 {
				l.schedule(MinPause)
			}
		}
	}
}

func (l *loan) setOthersSince(since WaitStart) {
	if !since.differsFrom(l.othersSince) {
		return
	}
	l.schedule(MinPause)
	if l.othersSince == NotWaiting && l.held > l.use.Active {
		l.schedule(Urgent)
	}
	l.othersSince = since
}

// takeSlots returns the changed loans of a member.
func (mz *memberZone) takeSlots() (list []SlotUpdate) {
	now := mz.zone.coordinator.now()
	for _, l := range mz.changedLoans {
		if l.hasChanged {
			list = append(list, SlotUpdate{Key: l.server.key, Lent: l.unsent, Capacity: l.capacity, Waiting: l.othersSince.age(now)})
			l.hasChanged = false
			l.unsent = 0
		}
	}
	mz.changedLoans = nil
	return list
}
