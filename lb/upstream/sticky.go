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

// StickyConfig configures session affinity for an upstream.
type StickyConfig struct {
	Kind       StickyKind
	CookieName string // name of the sticky cookie; an encrypted sticky ID is valid only in a cookie of this name
	// Lifetime is how long the browser keeps the cookie after each response, or 0 for a session cookie. Encrypted IDs
	// expire after this time, or after 30 days at most.
	Lifetime time.Duration
	// Keys is the key ring that encrypts cookie IDs. It may be swapped at any time. If it is nil, nginx's plaintext IDs
	// are used.
	Keys *atomic.Pointer[KeyRing]
	// AwaitCookieKey is called when a sticky cookie was encrypted with a key that is not in Keys. It may wait briefly for the
	// key to arrive, and reports whether other nodes may have it and so be able to decrypt the cookie. It is nil
	// outside a cluster.
	AwaitCookieKey func(key uint16) bool
	// AcceptPlaintextIDs accepts nginx's plaintext IDs in addition to encrypted ones.
	AcceptPlaintextIDs bool
	// Sessions is the session table for StickyLearn.
	Sessions *SessionTable
	// QueryCluster asks other nodes, with a short timeout, for a session that is not in Sessions. It is nil outside a
	// cluster.
	QueryCluster func(SessionKey) (LearnedSession, bool)
}

// stickyPolicy is a StickyConfig with precomputed values.
type stickyPolicy struct {
	StickyConfig
	aad               []byte // additional authenticated data for encrypted IDs
	lifetimeSeconds   int64  // how long an encrypted ID is valid
	reissueAgeSeconds int64
}

func newStickyPolicy(s StickyConfig, upstream config.UpstreamKey) stickyPolicy {
	lifetime := maxStickyIDLifetime
	if s.Lifetime > 0 {
		lifetime = min(lifetime, s.Lifetime)
	}
	return stickyPolicy{
		StickyConfig: s, aad: aeadAdditionalData(upstream, s.CookieName),
		lifetimeSeconds: int64(lifetime / time.Second), reissueAgeSeconds: int64(lifetime / (maxStickyIDLifetime / stickyIDReissueAge) / time.Second),
	}
}

// stickyCounts holds the sticky statistics across all Pools of an upstream.
type stickyCounts struct {
	sentToBoundPeer, sentToOtherPeer atomic.Uint64
	rejectedIDs                      [numRejectReasons]atomic.Uint64
}

// countAttempt records whether an attempt of a sticky request went to its sticky peer or to another.
func (c *stickyCounts) countAttempt(a *PickArgs, p *Peer) {
	if a.IsStickyTo(p) {
		c.sentToBoundPeer.Add(1)
	} else {
		c.sentToOtherPeer.Add(1)
	}
}

// StickyStatus holds statistics about the sticky IDs that requests presented.
type StickyStatus struct {
	SentToBoundPeer uint64                   // attempts sent to the request's sticky peer
	SentToOtherPeer uint64                   // attempts sent to another peer because the sticky peer was unavailable or removed
	RejectedIDs     [numRejectReasons]uint64 // sticky IDs that were ignored, by RejectReason
}

func (c *stickyCounts) status() (s StickyStatus) {
	s.SentToBoundPeer = c.sentToBoundPeer.Load()
	s.SentToOtherPeer = c.sentToOtherPeer.Load()
	for i := range c.rejectedIDs {
		s.RejectedIDs[i] = c.rejectedIDs[i].Load()
	}
	return s
}

// StickyState records the sticky ID that a request presented and the result of validating it. The zero value is ready
// to use, and reusing it across requests does not allocate.
type StickyState struct {
	clientStickyID       []byte
	server               ServerID     // the server ID decrypted from clientStickyID; 0 for a plaintext sticky ID
	canReuseCookieValue  bool         // the client's sticky ID can be sent back unchanged if the same server is picked
	decryptionKeyMissing bool         // this node lacks the key for clientStickyID, so the cookie is returned to the client unchanged
	rejectReason         RejectReason // why the client's sticky ID was ignored; numRejectReasons if there is no specific reason
	buf                  [tokenSize]byte
}

// RejectionText describes why the request's sticky ID did not select a server.
func (t *StickyState) RejectionText() string {
	if t.rejectReason == numRejectReasons {
		return "the sticky value matches no known server"
	}
	return t.rejectReason.String()
}

// IsSticky reports whether session affinity is enabled.
func (p *Pool) IsSticky() bool { return p.sticky.Kind != NotSticky }

// BindSticky binds a request to the peer identified by value, its sticky ID. now is in Unix seconds. The request stays
// unbound if value is empty or is rejected as forged, truncated, expired or issued for another upstream; rejections are
// counted in the statistics. value must not change until the last call that uses t. Call BindSticky once per request,
// before the first Pick.
func (p *Pool) BindSticky(a *PickArgs, t *StickyState, value []byte, now int64) {
	t.clientStickyID = nil
	t.server = 0
	t.canReuseCookieValue = false
	t.decryptionKeyMissing = false
	t.rejectReason = numRejectReasons
	if len(value) == 0 {
		return
	}
	s := &p.sticky
	switch ring := s.keyRing(); {
	case s.Kind == StickyLearn:
		a.StickyServerID = s.findSession(SessionKeyOf(value), now*int64(time.Second))
	case ring == nil:
		a.PlainStickyID = value
	default:
		p.bindByEncryptedID(ring, a, t, value, now)
	}
}

// keyRing returns the key ring, or nil if IDs are plaintext.
func (s *stickyPolicy) keyRing() *KeyRing {
	if s.Keys == nil {
		return nil
	}
	return s.Keys.Load()
}

// findSession returns the server of a `sticky learn` session, or 0. If another process holds the authoritative session
// table during a binary upgrade, its entry overrides the local one. Otherwise, if the local table has no entry,
// findSession queries the other nodes.
func (s *stickyPolicy) findSession(key SessionKey, now int64) ServerID {
	server := s.Sessions.Find(key, now)
	if p := s.Sessions.otherProcessTable.Load(); p != nil {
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

func (p *Pool) bindByEncryptedID(ring *KeyRing, a *PickArgs, t *StickyState, value []byte, now int64) {
	s := &p.sticky
	o, reason, ok := ring.decrypt(&t.buf, s.aad, value)
	if reason == RejectUnknownKey && !ok && s.AwaitCookieKey != nil {
		mayExist := s.AwaitCookieKey(tokenKeyID(&t.buf))
		if newer := s.keyRing(); newer != nil {
			o, reason, ok = newer.decrypt(&t.buf, s.aad, value)
		}
		if reason == RejectUnknownKey && !ok && mayExist {
			p.bindByHashOfStickyID(a, t, value)
			return
		}
	}
	age := now - o.issuedAt
	if ok && age > s.lifetimeSeconds {
		reason = RejectExpired
		ok = false
	}
	if ok {
		a.StickyServerID = o.server
		t.clientStickyID = value
		t.server = o.server
		t.canReuseCookieValue = o.keyState != KeyRetiring && age < s.reissueAgeSeconds && age > -int64(maxClockSkew/time.Second)
		return
	}
	if reason == RejectMalformed && s.AcceptPlaintextIDs && p.hasPlainStickyID(value) {
		a.PlainStickyID = value
		return
	}
	t.rejectReason = reason
	p.shared.stickyCounts.rejectedIDs[reason].Add(1)
}

// bindByHashOfStickyID selects the request's peer by hashing a sticky cookie whose key this node does not have yet. All nodes
// without the key choose the same peer, and the cookie is left unchanged for nodes that have it.
func (p *Pool) bindByHashOfStickyID(a *PickArgs, t *StickyState, value []byte) {
	t.clientStickyID = value
	t.decryptionKeyMissing = true
	t.rejectReason = RejectUnknownKey
	p.shared.stickyCounts.rejectedIDs[RejectUnknownKey].Add(1)
	best := uint64(0)
	for i := range p.primary.peers {
		peer := &p.primary.peers[i]
		if score := rendezvousScore(value, peer.ID); peer.admissionPolicy == admitAll && (a.StickyServerID == 0 || score > best) {
			a.StickyServerID = peer.ID
			best = score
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

// hasPlainStickyID reports whether any peer has the given plaintext sticky ID.
func (p *Pool) hasPlainStickyID(id []byte) bool {
	for _, g := range p.groups() {
		if _, ok := g.indexByStickyID()[string(id)]; ok {
			return true
		}
	}
	return false
}

// AppendStickyID appends the cookie value for the request's last picked peer: the presented value if it is still valid,
// otherwise a new one. It appends nothing if no peer was picked.
func (p *Pool) AppendStickyID(dst []byte, a *PickArgs, t *StickyState, now int64) []byte {
	peer := a.lastPeer
	ring := p.sticky.keyRing()
	switch {
	case peer == nil:
		return dst
	case t.decryptionKeyMissing, t.canReuseCookieValue && t.server == peer.ID:
		return append(dst, t.clientStickyID...)
	case ring == nil:
		return append(dst, peer.StickyID...)
	}
	return ring.encrypt(dst, &t.buf, p.sticky.aad, peer.ID, now)
}

// LearnSession binds the session id to the last picked peer. create means that the response created the session; otherwise the
// request presented it. now is in Unix nanoseconds.
//
// A request that did not find its session does not move it: the session may have arrived from another node since, and
// the peer that was picked without it does not have the user's data.
func (p *Pool) LearnSession(a *PickArgs, id []byte, create bool, now int64) {
	if a.lastPeer == nil || len(id) == 0 || p.sticky.Sessions == nil || (!create && a.StickyServerID == 0) {
		return
	}
	key := SessionKeyOf(id)
	if changed := p.sticky.Sessions.Bind(key, a.lastPeer.ID, create, now); changed || create {
		p.sticky.Sessions.writeThroughToPrimary(key, changed, now)
	}
}
