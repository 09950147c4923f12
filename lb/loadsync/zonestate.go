package loadsync

import (
	"slices"
	"time"
)

// zoneState is the coordinator's state of one zone.
type zoneState struct {
	coordinator *coordinator
	members     []*memberZone
	totals      map[Key]int64
	servers     []*server
	serverByKey map[Key]*server
	checks      []*check
}

// memberZone is one member's part of a zoneState.
type memberZone struct {
	zone       *zoneState
	member     *member
	hasChanged bool // an update may be necessary

	counts        map[Key]int64
	changedCounts map[Key]struct{}
	hasAllCounts  bool

	loans        map[Key]*loan
	changedLoans []*loan
	demand       int64  // see ZoneReport.Demand
	lent         int64  // all slots so far
	checked      uint64 // not sent yet
}

// check is a ZoneReport.Check in progress.
type check struct {
	from    *memberZone
	id      uint64
	pending []pendingPing
}

type pendingPing struct {
	member *member
	seq    uint64
}

func newZoneState(c *coordinator) *zoneState {
	return &zoneState{coordinator: c, totals: map[Key]int64{}, serverByKey: map[Key]*server{}}
}

func (z *zoneState) add(m *member) *memberZone {
	mz := &memberZone{zone: z, member: m, hasChanged: true, counts: map[Key]int64{}, loans: map[Key]*loan{}}
	for key := range z.totals {
		mz.markCountChanged(key)
	}
	z.members = append(z.members, mz)
	return mz
}

func (mz *memberZone) remove() {
	z := mz.zone
	z.members = slices.DeleteFunc(z.members, func(other *memberZone) bool { return other == mz })
	var zeros []Count
	for key := range mz.counts {
		zeros = append(zeros, Count{Key: key})
	}
	mz.setCounts(zeros, MinPause)
	for _, l := range mz.loans {
		l.close()
	}
	z.dropUnusedServers()
}

func (mz *memberZone) handle(r *ZoneReport) {
	pause := min(max(r.Pause, MinPause), MaxPause)
	mz.setCounts(r.Counts, pause)
	mz.setSlots(r, pause)
	if r.Check != 0 {
		mz.startCheck(r.Check)
	}
}

// schedule makes an update due.
func (mz *memberZone) schedule(pause time.Duration) {
	mz.hasChanged = true
	mz.member.schedule(pause)
}

// build fills in u, and reports whether it has content.
func (mz *memberZone) build(u *ZoneUpdate) bool {
	if !mz.hasChanged || (!mz.hasAllCounts && !mz.zone.coordinator.lends()) {
		return false
	}
	mz.hasChanged = false
	u.AllCounts = !mz.hasAllCounts
	mz.hasAllCounts = true
	u.Counts = mz.takeCounts()
	u.Slots = mz.takeSlots()
	u.Checked = mz.checked
	mz.checked = 0
	hasCounts := u.AllCounts || len(u.Counts) > 0
	return hasCounts || len(u.Slots) > 0 || u.Checked != 0
}

func (mz *memberZone) startCheck(id uint64) {
	c := &check{from: mz, id: id}
	for _, other := range mz.zone.members {
		if other != mz {
			c.pending = append(c.pending, pendingPing{member: other.member, seq: other.member.ping()})
		}
	}
	mz.zone.checks = append(mz.zone.checks, c)
}

// finishChecks confirms the checks to which all members have responded, or after which they were removed.
func (z *zoneState) finishChecks() {
	for len(z.checks) > 0 && z.coordinator.lends() {
		c := z.checks[0]
		c.pending = slices.DeleteFunc(c.pending, func(p pendingPing) bool { return p.member.isRemoved || p.member.acked >= p.seq })
		if len(c.pending) > 0 {
			return
		}
		c.from.checked = c.id
		c.from.schedule(Urgent)
		z.checks = z.checks[1:]
	}
}
