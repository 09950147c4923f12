package sticky

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
)

// ServerID identifies a server of an upstream in cookies and session tables. 0 means none.
type ServerID uint64

// Kind is a session affinity mode.
type Kind uint8

// Sticky modes, by directive.
const (
	None   Kind = iota
	Cookie      // sticky cookie: weir sets its own cookie
	Route       // sticky route: the application supplies the route
	Learn       // sticky learn: a table maps application sessions to servers
)

// Config configures session affinity for an upstream.
type Config struct {
	Kind       Kind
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
	// PlaintextTransition reports whether, at a time in Unix seconds, plaintext IDs are still accepted and still issued, because
	// Keys has only recently got its first key. It may be nil.
	PlaintextTransition func(now int64) (accepts, issues bool)
	// SkipsBackups returns the clients of backup servers to the primary servers as soon as one is available.
	SkipsBackups bool
	// Sessions is the session table if Kind is Learn.
	Sessions *Table
	// QueryCluster asks other nodes, with a short timeout, for a session that is not in Sessions. It is nil outside a
	// cluster.
	QueryCluster func(SessionKey) (Session, bool)
	// LastFaultAt returns when this node last gave up its traffic for a fault, or could not accept. It may be nil.
	LastFaultAt func() time.Time
	// OtherUpstreams lists further upstreams whose encrypted IDs are valid.
	OtherUpstreams []config.UpstreamKey
	// OwnIDs maps the IDs that the servers have in OtherUpstreams to those in this one.
	OwnIDs func() map[ServerID]ServerID
}

// Policy is a Config with precomputed values.
type Policy struct {
	Config
	aad               []byte   // additional authenticated data for encrypted IDs
	otherAADs         [][]byte // the same for OtherUpstreams
	lifetimeSeconds   int64    // how long an encrypted ID is valid
	reissueAgeSeconds int64
}

// NewPolicy returns the policy of an upstream.
func NewPolicy(s Config, upstream config.UpstreamKey) Policy {
	lifetime := IDLifetime(s.Lifetime)
	var otherAADs [][]byte
	for _, other := range s.OtherUpstreams {
		otherAADs = append(otherAADs, aeadAdditionalData(other, s.CookieName))
	}
	return Policy{
		otherAADs:         otherAADs,
		Config:            s,
		aad:               aeadAdditionalData(upstream, s.CookieName),
		lifetimeSeconds:   int64(lifetime / time.Second),
		reissueAgeSeconds: int64(lifetime / (maxStickyIDLifetime / stickyIDReissueAge) / time.Second),
	}
}

// IDLifetime returns how long the sticky ID in a cookie is valid. cookieLifetime is 0 for a session cookie.
func IDLifetime(cookieLifetime time.Duration) time.Duration {
	if cookieLifetime > 0 {
		return min(cookieLifetime, maxStickyIDLifetime)
	}
	return maxStickyIDLifetime
}

// Peers are the servers that a sticky ID can name.
type Peers interface {
	// HasServer reports whether a server has the given ID.
	HasServer(ServerID) bool
	// HasPlainID reports whether a server has the given plaintext sticky ID.
	HasPlainID([]byte) bool
	// ServerByHash returns the server that every node chooses for value, or 0 if none accepts new clients.
	ServerByHash(value []byte) ServerID
}

// State records the sticky ID that a request presented and the result of validating it. The zero value is ready
// to use, and reusing it across requests does not allocate.
type State struct {
	clientStickyID       []byte
	server               ServerID     // the server ID decrypted from clientStickyID; 0 for a plaintext sticky ID
	canReuseCookieValue  bool         // the client's sticky ID can be sent back unchanged if the same server is picked
	decryptionKeyMissing bool         // this node lacks the key for clientStickyID, so the cookie is returned to the client unchanged
	rejectReason         RejectReason // why the client's sticky ID was ignored; NumRejectReasons if there is no specific reason
	buf                  [tokenSize]byte
}

// RejectionText describes why the request's sticky ID did not select a server.
func (t *State) RejectionText() string {
	if t.rejectReason == NumRejectReasons {
		return "the sticky value matches no known server"
	}
	return t.rejectReason.String()
}

// Rejection reports whether the request's sticky ID was ignored, and why.
func (t *State) Rejection() (reason RejectReason, rejected bool) {
	return t.rejectReason, t.rejectReason != NumRejectReasons
}

// Resolve returns the server that value, a request's sticky ID, names: by its ID or, if value is plaintext, by plainID. Both
// are zero if value is empty or rejected. now is in Unix seconds. value must not change until the last call that uses t.
func (s *Policy) Resolve(t *State, peers Peers, value []byte, now int64) (server ServerID, plainID []byte) {
	t.clientStickyID = nil
	t.server = 0
	t.canReuseCookieValue = false
	t.decryptionKeyMissing = false
	t.rejectReason = NumRejectReasons
	if len(value) == 0 {
		return 0, nil
	}
	switch ring := s.keyRing(); {
	case s.Kind == Learn:
		return s.findSession(SessionKeyOf(value), now*int64(time.Second)), nil
	case ring == nil:
		return 0, value
	default:
		return s.resolveEncrypted(ring, t, peers, value, now)
	}
}

func (s *Policy) resolveEncrypted(ring *KeyRing, t *State, peers Peers, value []byte, now int64) (server ServerID, plainID []byte) {
	o, reason, ok := s.decrypt(ring, t, value)
	if reason == RejectUnknownKey && !ok && s.AwaitCookieKey != nil {
		mayExist := s.AwaitCookieKey(tokenKeyID(&t.buf))
		if newer := s.keyRing(); newer != nil {
			o, reason, ok = s.decrypt(newer, t, value)
		}
		if reason == RejectUnknownKey && !ok && mayExist {
			// All nodes without the key choose the same server, and the cookie is left unchanged for nodes that have it.
			t.clientStickyID = value
			t.decryptionKeyMissing = true
			t.rejectReason = RejectUnknownKey
			return peers.ServerByHash(value), nil
		}
	}
	age := now - o.issuedAt
	if ok && age > s.lifetimeSeconds {
		reason = RejectExpired
		ok = false
	}
	if ok {
		t.clientStickyID = value
		t.server = o.server
		isFresh := age < s.reissueAgeSeconds && age > -int64(maxClockSkew/time.Second)
		t.canReuseCookieValue = isFresh && o.keyState != KeyRetiring && !o.isOfOtherUpstream
		return o.server, nil
	}
	if reason == RejectMalformed && s.acceptsPlaintext(now) && peers.HasPlainID(value) {
		return 0, value
	}
	t.rejectReason = reason
	return 0, nil
}

// decrypt authenticates an ID of this upstream or of one of OtherUpstreams.
func (s *Policy) decrypt(ring *KeyRing, t *State, value []byte) (o decryptedStickyID, reason RejectReason, ok bool) {
	o, reason, ok = ring.decrypt(&t.buf, s.aad, value)
	for i := 0; reason == RejectForged && i < len(s.otherAADs); i++ {
		o, reason, ok = ring.decrypt(&t.buf, s.otherAADs[i], value)
		if ok {
			o.server = cmp.Or(s.OwnIDs()[o.server], o.server)
			o.isOfOtherUpstream = true
		}
	}
	return o, reason, ok
}

// NamesPeer reports whether value, a sticky ID, names one of peers. It waits for other nodes only if queryCluster is set. t is
// scratch space, and now is in Unix seconds.
func (s *Policy) NamesPeer(t *State, peers Peers, value []byte, now int64, queryCluster bool) bool {
	switch ring := s.keyRing(); {
	case s.Kind == Learn && queryCluster:
		return peers.HasServer(s.findSession(SessionKeyOf(value), now*int64(time.Second)))
	case s.Kind == Learn:
		return peers.HasServer(s.Sessions.Find(SessionKeyOf(value), now*int64(time.Second)))
	case ring == nil:
		return peers.HasPlainID(value)
	default:
		o, reason, ok := s.decrypt(ring, t, value)
		switch {
		case ok:
			return now-o.issuedAt <= s.lifetimeSeconds && peers.HasServer(o.server)
		case reason == RejectUnknownKey && queryCluster && s.AwaitCookieKey != nil:
			s.AwaitCookieKey(tokenKeyID(&t.buf))
			return s.NamesPeer(t, peers, value, now, false)
		}
		return reason == RejectMalformed && s.acceptsPlaintext(now) && peers.HasPlainID(value)
	}
}

// AppendID appends the cookie value for server, whose plaintext sticky ID is plainID: the value that the request presented if it
// is still valid, otherwise a new one.
func (s *Policy) AppendID(dst []byte, t *State, server ServerID, plainID string, now int64) []byte {
	if t.decryptionKeyMissing || (t.canReuseCookieValue && t.server == server) {
		return append(dst, t.clientStickyID...)
	}
	ring := s.keyRing()
	if _, issuesPlaintext := s.plaintextTransition(now); ring == nil || issuesPlaintext {
		return append(dst, plainID...)
	}
	return ring.encrypt(dst, &t.buf, s.aad, server, now)
}

func (s *Policy) acceptsPlaintext(now int64) bool {
	accepts, _ := s.plaintextTransition(now)
	return accepts || s.AcceptPlaintextIDs
}

func (s *Policy) plaintextTransition(now int64) (accepts, issues bool) {
	if s.PlaintextTransition == nil {
		return false, false
	}
	return s.PlaintextTransition(now)
}

// Encrypts reports whether cookie values are encrypted.
func (s *Policy) Encrypts() bool { return s.keyRing() != nil }

// keyRing returns the key ring, or nil if IDs are plaintext.
func (s *Policy) keyRing() *KeyRing {
	if s.Keys == nil {
		return nil
	}
	return s.Keys.Load()
}

// findSession returns the server of a `sticky learn` session, or 0. If another process holds the authoritative session
// table during a binary upgrade, its entry overrides the local one. Otherwise, if the local table has no entry,
// findSession queries the other nodes.
func (s *Policy) findSession(key SessionKey, now int64) ServerID {
	server := s.Sessions.Find(key, now)
	primary := s.Sessions.otherProcessTable.Load()
	if server == 0 && primary == nil && s.QueryCluster != nil {
		if remote, ok := s.QueryCluster(key); ok && remote.Key == key {
			s.Sessions.Merge([]Session{remote}, now)
			return s.Sessions.Find(key, now)
		}
		primary = s.Sessions.otherProcessTable.Load() // an upgrade that has begun meanwhile may have interrupted the query
	}
	if primary != nil {
		if l, ok := (*primary).Find(key, server != 0); ok {
			s.Sessions.Bind(key, l.Server, true, now)
			return l.Server
		}
	}
	return server
}
