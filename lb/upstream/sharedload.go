package upstream

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/loadsync"
)

// sharedLoad connects an upstream with "zone … sync" to the other processes of the cluster. It implements loadsync.Zone. sharedcounts.go
// has the counts that the balancing methods compare, and sharedslots.go the slots of max_conns. The upstream's lock guards it.
type sharedLoad struct {
	upstream  *Upstream
	poolState *sharedPoolState
	peers     []*sharedPeer
	peerByKey map[loadsync.Key]*sharedPeer

	notify         func(pause time.Duration)
	requestedPause time.Duration // the shortest since the last report
	status         loadsync.Status
	reportedAt     int64

	pause        time.Duration // between reports for which no request waits
	numRequests  int64         // since rateResetAt
	rateResetAt  int64
	meanDuration time.Duration // of the recent requests; 0 before the first has ended

	// See Upstream.SuspendSharedLoad.
	countedSince, suspendedUntil int64

	countState
	slotState
}

// sharedPeer is the part of a sharedLoad for one peer. It outlasts the peer's removal until its last request has ended.
type sharedPeer struct {
	load      *sharedLoad
	record    *peerRecord
	isRemoved bool
	use       loadsync.Use
	account   loadsync.Account
	since     loadsync.WaitStart // of the oldest waiting request; valid while a report is built

	recent        [2]int32 // active requests by countState.periodStarts
	reportedCount int64
	remoteLoad    int32
	savedConns    int32 // see Pool.chooseExcept
}

const (
	noReportRequested = time.Duration(timeNever)
	// pausePerRequestRate lengthens the pause for each request per second. A busy process thus spends little on reports.
	pausePerRequestRate = 4 * time.Microsecond
	suspensionTime      = int64(10 * time.Second)
	rateWindow          = int64(100 * time.Millisecond)
)

// SharedLoad returns the upstream's state for load sharing, or nil without Config.SharesLoad.
func (u *Upstream) SharedLoad() loadsync.Zone {
	s := u.Pool().shared
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.load == nil {
		return nil
	}
	return s.load
}

// SuspendSharedLoad is for a node that cannot reach the servers although others can. Its stalled requests would occupy the slots of the
// whole cluster, so they no longer count. Nor do new ones, for suspensionTime or until ForgetFailures.
func (u *Upstream) SuspendSharedLoad() {
	s := u.Pool().shared
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.load
	if l == nil {
		return
	}
	now := u.now()
	l.countedSince = now + 1
	l.periodStarts = [2]int64{now + 1, now + 1}
	l.suspendedUntil = now + suspensionTime
	for _, peer := range l.peers {
		peer.use.Active = 0
		peer.recent = [2]int32{}
	}
	l.requestReport(loadsync.Urgent)
}

// updateSharedLoad starts, updates or ends load sharing before p becomes the active pool.
func (p *Pool) updateSharedLoad() {
	s := p.shared
	s.mu.Lock()
	defer s.mu.Unlock()
	if !p.sharesLoad {
		s.endSharedLoad()
		return
	}
	if s.load == nil {
		s.load = &sharedLoad{
			upstream:   s.owner,
			poolState:  s,
			peerByKey:  map[loadsync.Key]*sharedPeer{},
			notify:     func(time.Duration) {},
			pause:      loadsync.MinPause,
			countState: newCountState(s.owner.now()),
		}
	}
	s.load.setPeers(p)
}

// endSharedLoad makes the upstream count only its own requests. The lock must be held.
func (s *sharedPoolState) endSharedLoad() {
	l := s.load
	if l == nil {
		return
	}
	for _, peer := range l.peers {
		peer.use.Limit = 0
		peer.remoteLoad = 0
		peer.updateForeignLoad()
	}
	l.serveBorrowers(l.upstream.now())
	for _, peer := range l.peers {
		peer.record.shared = nil
	}
	l.peers = nil
	l.peerByKey = nil
	s.load = nil
}

func (l *sharedLoad) setPeers(p *Pool) {
	l.sendsCounts = comparesLoads(&p.methodConfig)
	l.hasLimits = false
	for _, s := range l.peers {
		s.isRemoved = true
	}
	for _, peer := range p.Peers() {
		if peer.record.shared == nil {
			l.addRecord(peer.record)
		}
		s := peer.record.shared
		s.isRemoved = false
		s.use.Limit = 0
		if peer.maxConns != noLimit {
			s.use.Limit = peer.maxConns
			l.hasLimits = true
		}
	}
	l.requestReport(loadsync.Urgent)
}

func (l *sharedLoad) addRecord(r *peerRecord) {
	id := r.identity
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\x00%s\x00%s\x00%d", id.serverLine, id.addr, id.route, id.duplicateIndex))
	key := loadsync.Key(sum[:])
	s := l.peerByKey[key]
	if s == nil {
		s = &sharedPeer{load: l, account: loadsync.Account{Key: key}}
		s.account.Reset()
		l.peerByKey[key] = s
		l.peers = append(l.peers, s)
	}
	s.record = r
	s.use.Active += r.hotState.activeConns
	r.shared = s
	s.updateRemoteLoad()
}

// startRequest counts the request of a.
func (s *sharedPeer) startRequest(a *PickArgs) {
	l := s.load
	if a.Now < l.suspendedUntil {
		return
	}
	l.numRequests++
	s.use.Active++
	s.recent[0]++
	a.sharedAt = max(a.Now, l.periodStarts[0])
	s.reportChange()
}

// endRequest undoes startRequest.
func (s *sharedPeer) endRequest(a *PickArgs, now int64) {
	l := s.load
	startedAt := a.sharedAt
	a.sharedAt = 0
	if startedAt < l.countedSince {
		return
	}
	s.use.Active--
	if startedAt != 0 {
		s.recordDuration(startedAt, now)
	}
	s.reportChange()
	s.passSlotOn(now)
}

// reportChange requests a report after the start or end of a request. One that is likely to be empty is put off.
func (s *sharedPeer) reportChange() {
	l := s.load
	if l.countsRecent || l.hasLimits || s.reportedCount > 0 {
		l.requestReport(l.pause)
	} else {
		l.requestReport(loadsync.MaxPause)
	}
}

func (l *sharedLoad) requestReport(pause time.Duration) {
	if pause < l.requestedPause {
		l.requestedPause = pause
		l.notify(pause)
	}
}

// Attach implements loadsync.Zone.
func (l *sharedLoad) Attach(notify func(time.Duration)) {
	l.poolState.mu.Lock()
	defer l.poolState.mu.Unlock()
	l.notify = notify
	l.resetCounts()
	l.resetSlots()
}

// Report implements loadsync.Zone.
func (l *sharedLoad) Report(r *loadsync.ZoneReport, status loadsync.Status) bool {
	l.poolState.mu.Lock()
	defer l.poolState.mu.Unlock()
	now := l.upstream.now()
	l.requestedPause = loadsync.Urgent // what the borrowers change is part of this report
	l.serveBorrowers(now)
	l.requestedPause = noReportRequested
	l.setStatus(status)
	l.updatePause(now)
	r.Pause = l.pause
	l.reportCounts(r, now)
	isDue := l.reportSlots(r, now) || len(r.Counts) > 0
	l.dropRemovedPeers()
	if isDue {
		l.reportedAt = now
	}
	return isDue
}

// Apply implements loadsync.Zone.
func (l *sharedLoad) Apply(u *loadsync.ZoneUpdate, status loadsync.Status) {
	l.poolState.mu.Lock()
	defer l.poolState.mu.Unlock()
	l.setStatus(status)
	l.applyCounts(u)
	l.applySlots(u, l.upstream.now())
}

func (l *sharedLoad) setStatus(status loadsync.Status) {
	hasAged := status.Silence != l.status.Silence
	l.status = status
	if hasAged {
		l.updateRemoteLoads()
	}
}

func (l *sharedLoad) updatePause(now int64) {
	elapsed := now - l.rateResetAt
	if elapsed < rateWindow {
		return
	}
	perSecond := time.Duration(l.numRequests) * time.Second / time.Duration(elapsed)
	l.pause = min(loadsync.MinPause+perSecond*pausePerRequestRate, loadsync.MaxPause)
	l.numRequests = 0
	l.rateResetAt = now
}

func (s *sharedPeer) isObsolete() bool { return s.isRemoved && s.use.Active == 0 && s.use.Claims == 0 }

func (l *sharedLoad) dropRemovedPeers() {
	for _, s := range l.peers {
		if s.isObsolete() {
			delete(l.peerByKey, s.account.Key)
		}
	}
	l.peers = slices.DeleteFunc(l.peers, (*sharedPeer).isObsolete)
}
