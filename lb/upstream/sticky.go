package upstream

import (
	"hash/crc64"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
)

// StickyKind is a session affinity mode.
type StickyKind uint8

// Sticky modes, by directive.
const (
	NotSticky    StickyKind = iota
	StickyCookie            // sticky cookie: weir sets its own cookie
	StickyRoute             // sticky route: the application supplies the route
	StickyLearn             // sticky learn: a table maps application sessions to servers
)

// Sticky configures session affinity for an upstream.
type Sticky struct {
	Kind   StickyKind
	Cookie string // cookie name; encrypted IDs are valid only for it
	// Lifetime is how long the browser keeps the cookie after each response, or 0 for a session cookie. Encrypted IDs
	// expire after this time, or after 30 days at most.
	Lifetime time.Duration
	// Keys is the key ring that encrypts cookie IDs. It may be swapped at any time. If it is nil, nginx's plaintext IDs
	// are used.
	Keys *atomic.Pointer[KeyRing]
	// AwaitKey is called when a cookie names a key that Keys lacks. It may wait briefly for the key, and reports
	// whether the key may exist on other nodes, which can then decrypt the cookie. It is nil outside a cluster.
	AwaitKey func(key uint16) bool
	// AcceptPlain accepts nginx's plaintext IDs in addition to encrypted ones.
	AcceptPlain bool
	// Sessions is the session table for StickyLearn.
	Sessions *Sessions
	// QueryCluster asks other nodes, with a short timeout, for a session that is not in Sessions. It is nil outside a
	// cluster.
	QueryCluster func(SessionKey) (LearnedSession, bool)
}

// stickyPolicy is a compiled Sticky.
type stickyPolicy struct {
	Sticky
	aad        []byte // additional authenticated data for encrypted IDs
	lifetime   int64  // of encrypted IDs, in seconds
	reissueAge int64
}

func newStickyPolicy(s Sticky, upstream config.UpstreamKey) stickyPolicy {
	life := maxLifetime
	if s.Lifetime > 0 {
		life = min(life, s.Lifetime)
	}
	return stickyPolicy{
		Sticky: s, aad: additionalData(upstream, s.Cookie),
		lifetime: int64(life / time.Second), reissueAge: int64(life / (maxLifetime / reissueAfter) / time.Second),
	}
}

// stickyCounts holds the sticky statistics across all Pools of an upstream.
type stickyCounts struct {
	followed, rebound atomic.Uint64
	refused           [numRejectReasons]atomic.Uint64
}

// countAttempt counts an attempt of a bound request.
func (c *stickyCounts) countAttempt(a *PickArgs, p *Peer) {
	if a.BoundTo(p) {
		c.followed.Add(1)
	} else {
		c.rebound.Add(1)
	}
}

// StickyStatus holds statistics about the sticky IDs that requests presented.
type StickyStatus struct {
	Followed uint64                   // attempts sent to the bound peer
	Rebound  uint64                   // attempts sent elsewhere because that peer was unavailable or removed
	Refused  [numRejectReasons]uint64 // ignored IDs, by RejectReason
	Sessions SessionsStatus           // for StickyLearn
}

func (c *stickyCounts) status() (s StickyStatus) {
	s.Followed, s.Rebound = c.followed.Load(), c.rebound.Load()
	for i := range c.refused {
		s.Refused[i] = c.refused[i].Load()
	}
	return s
}

// StickyState is a request's state for the sticky ID it presented. The zero value is ready to use, and reusing it
// across requests does not allocate.
type StickyState struct {
	presented  []byte
	server     ServerID     // decrypted from presented, if that is an encrypted ID
	reusable   bool         // presented can be sent back unchanged if server is picked
	keyPending bool         // only other nodes can decrypt presented; always send it back
	refused    RejectReason // why presented was ignored; numRejectReasons if unspecified
	buf        [tokenSize]byte
}

// RejectionText describes why the presented value binds the request to no server.
func (t *StickyState) RejectionText() string {
	if t.refused == numRejectReasons {
		return "it names no server that is known"
	}
	return t.refused.String()
}

// IsSticky reports whether session affinity is enabled.
func (p *Pool) IsSticky() bool { return p.sticky.Kind != NotSticky }

// BindSticky binds a request to the peer identified by value, its sticky ID. now is in Unix seconds. An empty, forged,
// truncated, foreign or expired value leaves the request unbound and, unless empty, is counted. value must not change
// until the last call that uses t. Call BindSticky once per request, before the first Pick.
func (p *Pool) BindSticky(a *PickArgs, t *StickyState, value []byte, now int64) {
	t.presented, t.server, t.reusable, t.keyPending, t.refused = nil, 0, false, false, numRejectReasons
	if len(value) == 0 {
		return
	}
	s := &p.sticky
	switch ring := s.ring(); {
	case s.Kind == StickyLearn:
		a.Bound = s.findSession(SessionKeyOf(value), now*int64(time.Second))
	case ring == nil:
		a.Hint = value
	default:
		p.bindEncrypted(ring, a, t, value, now)
	}
}

// ring returns the key ring, or nil if IDs are plaintext.
func (s *stickyPolicy) ring() *KeyRing {
	if s.Keys == nil {
		return nil
	}
	return s.Keys.Load()
}

// findSession returns a session's server from the local table, the primary process or other nodes.
func (s *stickyPolicy) findSession(key SessionKey, now int64) ServerID {
	server := s.Sessions.Find(key, now)
	if p := s.Sessions.primary.Load(); p != nil {
		if l, ok := (*p).Find(key, server != 0); ok {
			s.Sessions.Bind(key, l.Server, true, now)
			return l.Server
		}
		return server
	}
	if server != 0 || s.QueryCluster == nil {
		return server
	}
	remote, ok := s.QueryCluster(key)
	if !ok || remote.Key != key {
		return 0
	}
	s.Sessions.Merge([]LearnedSession{remote}, now)
	return s.Sessions.Find(key, now)
}

func (p *Pool) bindEncrypted(ring *KeyRing, a *PickArgs, t *StickyState, value []byte, now int64) {
	s := &p.sticky
	o, reason, ok := ring.decrypt(&t.buf, s.aad, value)
	if reason == RejectUnknownKey && !ok && s.AwaitKey != nil {
		mayExist := s.AwaitKey(tokenKeyID(&t.buf))
		if newer := s.ring(); newer != nil {
			o, reason, ok = newer.decrypt(&t.buf, s.aad, value)
		}
		if reason == RejectUnknownKey && !ok && mayExist {
			p.bindByHash(a, t, value)
			return
		}
	}
	age := now - o.issued
	if ok && age > s.lifetime {
		reason, ok = RejectExpired, false
	}
	if ok {
		a.Bound = o.server
		t.presented, t.server = value, o.server
		t.reusable = o.state != KeyRetiring && age < s.reissueAge && age > -int64(clockSkew/time.Second)
		return
	}
	if reason == RejectMalformed && s.AcceptPlain && p.hasPlainID(value) {
		a.Hint = value
		return
	}
	t.refused = reason
	p.shared.sticky.refused[reason].Add(1)
}

// bindByHash binds the request by hashing a value that this node cannot decrypt yet. All such nodes choose the same
// peer, and the client keeps the value for nodes that have the key.
func (p *Pool) bindByHash(a *PickArgs, t *StickyState, value []byte) {
	t.presented, t.keyPending, t.refused = value, true, RejectUnknownKey
	p.shared.sticky.refused[RejectUnknownKey].Add(1)
	best := uint64(0)
	for i := range p.primary.peers {
		peer := &p.primary.peers[i]
		if score := rendezvousScore(value, peer.ID); peer.admit == admitAll && (a.Bound == 0 || score > best) {
			a.Bound, best = peer.ID, score
		}
	}
}

// rendezvousScore returns a server's rendezvous hashing score for value. The highest score wins, so removing a server
// remaps only its own values.
func rendezvousScore(value []byte, server ServerID) uint64 {
	h := crc64.Update(0, crc64.MakeTable(crc64.ECMA), value) ^ uint64(server)
	// The SplitMix64 finalizer spreads inputs that differ in few bits.
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}

// hasPlainID reports whether any peer has the given plaintext sticky ID.
func (p *Pool) hasPlainID(id []byte) bool {
	for _, g := range p.groups() {
		if _, ok := g.bySID()[string(id)]; ok {
			return true
		}
	}
	return false
}

// AppendID appends the cookie value for the request's last picked peer: the presented value if it is still valid,
// otherwise a new one. It appends nothing if no key is available yet.
func (p *Pool) AppendID(dst []byte, a *PickArgs, t *StickyState, now int64) []byte {
	peer := a.last
	ring := p.sticky.ring()
	switch {
	case peer == nil:
		return dst
	case t.keyPending, t.reusable && t.server == peer.ID:
		return append(dst, t.presented...)
	case ring == nil:
		return append(dst, peer.SID...)
	case !ring.CanEncrypt():
		return dst
	}
	return ring.encrypt(dst, &t.buf, p.sticky.aad, peer.ID, now)
}

// Learn binds the session id to the last picked peer. create means that the response created the session; otherwise the
// request presented it. now is in Unix nanoseconds.
func (p *Pool) Learn(a *PickArgs, id []byte, create bool, now int64) {
	if a.last == nil || len(id) == 0 || p.sticky.Sessions == nil {
		return
	}
	key := SessionKeyOf(id)
	if changed := p.sticky.Sessions.Bind(key, a.last.ID, create, now); changed || create {
		p.sticky.Sessions.writeThrough(key, changed, now)
	}
}
