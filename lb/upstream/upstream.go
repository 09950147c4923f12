package upstream

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/weir-lb/weir/config"
)

// Upstream is one upstream over all generations and changes of membership: what
// each writer has said about its servers, and the Pool made of that. Every
// change builds a whole new Pool and swaps it by one pointer, so a request that
// is choosing meanwhile sees the peers of before or those of after. Its methods
// may be called by many goroutines.
type Upstream struct {
	name    config.UpstreamKey
	now     func() int64 // the clock of PickArgs.Now
	current atomic.Pointer[Pool]

	mu      sync.Mutex // of the writers; nobody who picks needs it
	sources sources
	edition uint64         // of sources, but for orders and verdicts
	peers   map[PeerID]int // of the pool in use: how many have the name
	changed chan struct{}  // closed when the peers are others
	changes atomic.Uint64  // how often they were others
}

// sources are what the writers have said last, each in a field of its own.
type sources struct {
	file     Config                              // the configuration
	answers  map[config.Question][]config.Record // the name servers
	edits    Edits                               // the operator, or a program of his, and his orders
	verdicts map[PeerID]Verdict                  // the health checks

	lineup *lineup // of file and edits; nil: it is to be made
}

// Judgement is what the health checks conclude about one peer.
type Judgement struct {
	Peer    PeerID
	Verdict Verdict
}

func newUpstream(name config.UpstreamKey, now func() int64) *Upstream {
	if now == nil {
		now = func() int64 { return 0 }
	}
	return &Upstream{name: name, now: now, changed: make(chan struct{}), sources: sources{
		answers: map[config.Question][]config.Record{}, verdicts: map[PeerID]Verdict{},
	}}
}

// Key returns the key of the upstream.
func (u *Upstream) Key() config.UpstreamKey { return u.name }

// Current returns where the pool in use is found. It holds nil before the first
// Change of the upstream has been made.
func (u *Upstream) Current() *atomic.Pointer[Pool] { return &u.current }

// Pool returns the pool in use.
func (u *Upstream) Pool() *Pool { return u.current.Load() }

// Changed returns a channel that is closed when peers come or go the next time.
// Who asks for it before looking at the peers of Pool misses nothing.
func (u *Upstream) Changed() <-chan struct{} {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.changed
}

// PeersEdition is a number that grows whenever peers come or go.
func (u *Upstream) PeersEdition() uint64 { return u.changes.Load() }

// SetAnswer replaces what the name servers say. An answer to what no server of
// the upstream asks is not kept. On an error nothing has changed.
func (u *Upstream) SetAnswer(q config.Question, a []config.Record) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !slices.Contains(u.sources.questions(), q) {
		return nil
	}
	before, known := u.sources.answers[q]
	if known && slices.EqualFunc(before, a, config.Record.Equal) {
		return nil
	}
	u.sources.answers[q] = a
	next, err := u.sources.build(u.current.Load())
	if err != nil {
		if u.sources.answers[q] = before; !known {
			delete(u.sources.answers, q)
		}
		return err
	}
	u.swap(next)
	return nil
}

// setEdits replaces all that has been agreed on at run time.
func (u *Upstream) setEdits(e Edits) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	before, lineup := u.sources.edits, u.sources.lineup
	u.sources.edit(e)
	if before.sameServers(&e) {
		if !maps.Equal(before.Orders, u.sources.edits.Orders) {
			u.judge()
		}
		return nil
	}
	next, err := u.sources.build(u.current.Load())
	if err != nil {
		u.sources.edits, u.sources.lineup = before, lineup
		return err
	}
	u.sources.forget()
	u.swap(next)
	return nil
}

// Servers returns the servers as they are now: the lines of the configuration
// under the edits made at run time, before names are resolved and without orders.
// They are to be read only.
func (u *Upstream) Servers() []Server {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.sources.lines()
}

// Lines returns the Servers with what is ordered about whole lines. They are to
// be read only.
func (u *Upstream) Lines() []Server {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.sources.edits.Orders) == 0 {
		return u.sources.lines()
	}
	lines := slices.Clone(u.sources.lines())
	for i := range lines {
		lines[i].Down, lines[i].Drain = u.sources.edits.Orders[lines[i].LineID(u.name)].Apply(lines[i].Down, lines[i].Drain)
	}
	return lines
}

// Orders returns the admin states, by Peer.AdminID or Server.LineID. The map is read-only.
func (u *Upstream) Orders() map[ServerID]Order {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.sources.edits.Orders
}

// Questions returns what name servers are to be asked for the upstream, each
// question once.
func (u *Upstream) Questions() []config.Question {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.sources.questions()
}

// SetVerdicts tells what the health checks conclude about some peers. Those
// that are not in the upstream, or no longer, are left out. However many there
// are, they take effect together.
func (u *Upstream) SetVerdicts(list ...Judgement) {
	u.mu.Lock()
	defer u.mu.Unlock()
	changed := false
	for _, j := range list {
		if before, judged := u.sources.verdicts[j.Peer]; u.peers[j.Peer] > 0 && (!judged || before != j.Verdict) {
			u.sources.verdicts[j.Peer] = j.Verdict
			changed = true
		}
	}
	if changed {
		u.judge()
	}
}

// judge puts what is said about the peers in force; the lock is held.
func (u *Upstream) judge() {
	if pool := u.current.Load(); pool != nil {
		next := pool.judged(u.sources.orderAndVerdict)
		u.current.Store(next)
		next.welcome(pool, u.now())
		next.wakeQueue()
	}
}

// build makes the pool of all that has been said, on the pool so far.
func (s *sources) build(old *Pool) (*Pool, error) {
	cfg := s.file
	cfg.Servers = s.servers()
	return newPool(cfg, old, s.orderAndVerdict)
}

// swap puts a pool in use; the lock is held.
func (u *Upstream) swap(next *Pool) {
	before := u.current.Swap(next)
	onto, came := next.base, next.came
	retired := next.TakeOver(before)
	next.welcome(before, u.now())
	next.wakeQueue()
	u.edition++
	if before != nil && before.hasSame(next) {
		return
	}
	if before != nil && onto == before {
		u.count(came, retired)
	} else {
		u.countAll(next)
	}
	u.changes.Add(1)
	close(u.changed)
	u.changed = make(chan struct{})
}

// count counts the peers that have come and gone, of which those of equal lines
// have one name. What was concluded about those that are gone is forgotten.
func (u *Upstream) count(came []*peerRecord, retired []*Peer) {
	for _, record := range came {
		u.peers[record.peerID(u.name)]++
	}
	for _, p := range retired {
		id := p.PeerID()
		if u.peers[id]--; u.peers[id] == 0 {
			delete(u.peers, id)
			delete(u.sources.verdicts, id)
		}
	}
}

// countAll does so with those of a pool that was not built on the one before.
func (u *Upstream) countAll(next *Pool) {
	u.peers = map[PeerID]int{}
	u.count(next.records(), nil)
	maps.DeleteFunc(u.sources.verdicts, func(id PeerID, _ Verdict) bool { return u.peers[id] == 0 })
}

// hasSame reports whether p and q have the same peers, in the same order.
func (p *Pool) hasSame(q *Pool) bool {
	return slices.EqualFunc(p.groups(), q.groups(), func(g, h *group) bool { return slices.Equal(g.records, h.records) })
}

// questions are those of all lines, each once.
func (s *sources) questions() []config.Question {
	l := s.lined()
	if !l.asks {
		return nil
	}
	var list []config.Question
	for _, line := range l.lines {
		if q := line.Question; q != (config.Question{}) && !slices.Contains(list, q) {
			list = append(list, q)
		}
	}
	return list
}

// forget drops the answers to what is not asked any more.
func (s *sources) forget() {
	if len(s.answers) == 0 {
		return
	}
	asked := s.questions()
	maps.DeleteFunc(s.answers, func(q config.Question, _ []config.Record) bool { return !slices.Contains(asked, q) })
}

// servers puts together who is in: the lines in their order, those that name
// servers are asked about as they are answered. It has no side effects.
func (s *sources) servers() []Server {
	l := s.lined()
	lines := l.lines
	if !l.asks {
		return lines
	}
	out := make([]Server, 0, len(lines))
	for _, line := range lines {
		if line.Question == (config.Question{}) {
			out = append(out, line)
			continue
		}
		out = append(out, line.resolved(s.file.Key, s.answers[line.Question], s.file.Method.AllowsBackup())...)
	}
	return out
}

// orderAndVerdict is what operator and checks say about a peer.
func (s *sources) orderAndVerdict(p *Peer) (Order, Verdict) {
	if len(s.verdicts) == 0 && len(s.edits.Orders) == 0 {
		return OrderNone, s.file.Unjudged
	}
	verdict, judged := s.verdicts[p.PeerID()]
	if !judged {
		verdict = s.file.Unjudged
	}
	order, ordered := s.edits.Orders[p.AdminID]
	if !ordered {
		order = s.edits.Orders[p.Line]
	}
	return order, verdict
}
