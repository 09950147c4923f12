package upstream

import (
	"encoding/base64"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/sticky"
)

// testKey returns a sticky key with a fixed test secret.
func testKey(n byte, state sticky.KeyState) sticky.Key {
	k := sticky.Key{State: state}
	for i := range k.Secret {
		k.Secret[i] = n
	}
	k.ID = sticky.KeyID(&k.Secret)
	return k
}

func mustKeys(t testing.TB, list ...sticky.Key) *sticky.KeyRing {
	t.Helper()
	k, err := sticky.NewKeyRing(list)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// encryptedPool returns a pool of two servers with encrypted sticky IDs.
func encryptedPool(t testing.TB, name, cookie string, keys ...sticky.Key) (*Pool, *atomic.Pointer[sticky.KeyRing]) {
	t.Helper()
	ring := new(atomic.Pointer[sticky.KeyRing])
	ring.Store(mustKeys(t, keys...))
	return mustPool(t, Config{
		Key:     config.UpstreamKey(name),
		Servers: servers(2),
		Sticky:  sticky.Config{Kind: sticky.Cookie, CookieName: cookie, Keys: ring},
	}, nil), ring
}

// requestWithCookie makes one request with the cookie value and returns the chosen peer and the new value.
func requestWithCookie(t testing.TB, p *Pool, value string, now int64) (peer, cookie string) {
	t.Helper()
	var a PickArgs
	var tie sticky.State
	a.Now = now * int64(time.Second)
	p.BindSticky(&a, &tie, []byte(value), now)
	picked, err := p.Pick(&a)
	if err != nil {
		t.Fatal(err)
	}
	p.Release(&a, AttemptOutcome{Now: a.Now, Status: 200, HeaderTime: -1})
	return picked.AddrText, string(p.AppendStickyID(nil, &a, &tie, now))
}

const (
	today = 1_800_000_000
	sec   = int64(time.Second)
)

// isSticky reports whether several requests with value all reach the same peer and get the same value back.
func isSticky(t testing.TB, p *Pool, value string, now int64) bool {
	t.Helper()
	_, first := requestWithCookie(t, p, value, now)
	peers := map[string]bool{}
	for range 4 {
		peer, cookie := requestWithCookie(t, p, value, now)
		peers[peer] = true
		if (cookie == value) != (first == value) {
			t.Errorf("one response has the cookie %q, another %q", first, cookie)
		}
	}
	return len(peers) == 1
}

// TestEncryptedIDs checks how valid and invalid cookie values are handled.
func TestEncryptedIDs(t *testing.T) {
	t.Parallel()
	p, _ := encryptedPool(t, "app", "srv", testKey(1, sticky.KeyActive), testKey(2, sticky.KeyRetiring), testKey(3, sticky.KeyStaged))
	from := func(name, cookie string, key sticky.Key, age int64) string {
		key.State = sticky.KeyActive
		other, _ := encryptedPool(t, name, cookie, key)
		_, value := requestWithCookie(t, other, "", today-age)
		return value
	}
	good := from("app", "srv", testKey(1, sticky.KeyActive), 0)
	if len(good) != 76 {
		t.Errorf("an encrypted ID has %d characters, want 76", len(good))
	}
	edit := func(at int, to byte) string {
		raw, _ := base64.RawURLEncoding.DecodeString(good)
		raw[at] ^= to
		return base64.RawURLEncoding.EncodeToString(raw)
	}
	const day = 24 * 3600
	for _, c := range []struct {
		name, value    string
		follows, echos bool
		refused        sticky.RejectReason // counted if the value is ignored
	}{
		{"its own", good, true, true, 0},
		{"eleven hours old", from("app", "srv", testKey(1, sticky.KeyActive), 11*3600), true, true, 0},
		{"twelve hours old", from("app", "srv", testKey(1, sticky.KeyActive), 12*3600), true, false, 0},
		{"thirty days old", from("app", "srv", testKey(1, sticky.KeyActive), 30*day), true, false, 0},
		{"older", from("app", "srv", testKey(1, sticky.KeyActive), 30*day+1), false, false, sticky.RejectExpired},
		{"of a retiring key", from("app", "srv", testKey(2, sticky.KeyActive), 0), true, false, 0},
		{"of the next key", from("app", "srv", testKey(3, sticky.KeyActive), 0), true, true, 0},
		{"of an unknown key", from("app", "srv", testKey(4, sticky.KeyActive), 0), false, false, sticky.RejectUnknownKey},
		{"from a clock somewhat ahead", from("app", "srv", testKey(1, sticky.KeyActive), -60), true, true, 0},
		{"from a clock far ahead", from("app", "srv", testKey(1, sticky.KeyActive), -3600), true, false, 0},
		{"of another upstream", from("api", "srv", testKey(1, sticky.KeyActive), 0), true, false, 0},
		{"of another upstream, too old", from("api", "srv", testKey(1, sticky.KeyActive), 30*day+1), false, false, sticky.RejectForged},
		{"of another cookie", from("app", "srv2", testKey(1, sticky.KeyActive), 0), false, false, sticky.RejectForged},
		{"names run together otherwise", from("ap", "psrv", testKey(1, sticky.KeyActive), 0), false, false, sticky.RejectForged},
		{"with another version", edit(0, 2), false, false, sticky.RejectMalformed},
		{"with another key id", edit(1, 1), false, false, sticky.RejectUnknownKey},
		{"with another nonce", edit(3, 1), false, false, sticky.RejectForged},
		{"with another box", edit(30, 1), false, false, sticky.RejectForged},
		{"with another tag", edit(56, 1), false, false, sticky.RejectForged},
		{"truncated", good[:75], false, false, sticky.RejectMalformed},
		{"too long", good + "A", false, false, sticky.RejectMalformed},
		{"no base64url", strings.Repeat("+", 76), false, false, sticky.RejectMalformed},
		{"nginx's", p.Peers()[0].StickyID, false, false, sticky.RejectMalformed},
	} {
		before := p.Status(0).Sticky
		if got := isSticky(t, p, c.value, today); got != c.follows {
			t.Errorf("%s: follows %t", c.name, got)
		}
		if _, cookie := requestWithCookie(t, p, c.value, today); (cookie == c.value) != c.echos {
			t.Errorf("%s: the returned cookie is %q", c.name, cookie)
		}
		after := p.Status(0).Sticky
		for r := range sticky.NumRejectReasons {
			want := uint64(0)
			if !c.follows && r == c.refused {
				want = 6
			}
			if got := after.RejectedIDs[r] - before.RejectedIDs[r]; got != want {
				t.Errorf("%s: %d refusals as %s, not %d", c.name, got, r, want)
			}
		}
	}
}

// The cookie's expires parameter limits the ID's lifetime, and the ID is reissued often enough for a returning client.
func TestEncryptedIDOfListedUpstreamKeepsServer(t *testing.T) {
	key := testKey(1, sticky.KeyActive)
	former, ring := encryptedPool(t, "former", "srv", key)
	unlisted, _ := encryptedPool(t, "unlisted", "srv", key)
	without, _ := encryptedPool(t, "renamed", "srv", key)
	renamed := mustPool(t, Config{
		Key:     "renamed",
		Servers: servers(2),
		Sticky:  sticky.Config{Kind: sticky.Cookie, CookieName: "srv", Keys: ring, OtherUpstreams: []config.UpstreamKey{"other", "former"}},
	}, nil)
	want, cookie := requestWithCookie(t, former, "", today)
	for range 4 {
		got, replacement := requestWithCookie(t, renamed, cookie, today)
		if got != want || !without.HasSession(new(sticky.State), []byte(replacement), today, false) {
			t.Errorf("got %s, want %s and a cookie of the new upstream", got, want)
		}
	}
	_, cookie = requestWithCookie(t, unlisted, "", today)
	if renamed.HasSession(new(sticky.State), []byte(cookie), today, false) {
		t.Error("the cookie of an unlisted upstream is valid")
	}
}

func TestEncryptedIDLivesAsLongAsCookie(t *testing.T) {
	t.Parallel()
	ring := new(atomic.Pointer[sticky.KeyRing])
	ring.Store(mustKeys(t, testKey(1, sticky.KeyActive)))
	p := mustPool(t, Config{Servers: servers(2), Sticky: sticky.Config{Kind: sticky.Cookie, CookieName: "srv", Keys: ring, Lifetime: time.Hour}}, nil)
	peer, first := requestWithCookie(t, p, "", today)
	if _, value := requestWithCookie(t, p, first, today+59); value != first {
		t.Error("renewed within the first minute")
	}
	if _, value := requestWithCookie(t, p, first, today+60); value == first {
		t.Error("not renewed after a minute")
	}
	for at, value := int64(today), first; at < today+24*3600; at += 59 * 60 {
		var went string
		went, value = requestWithCookie(t, p, value, at)
		if went != peer {
			t.Fatalf("a client that comes every 59 minutes was moved after %d s", at-today)
		}
	}
	if isSticky(t, p, first, today+3601) {
		t.Error("an ID is followed after the cookie has expired")
	}
}

// IDs encrypted with the old key stay valid while it is retiring.
func TestKeyRotation(t *testing.T) {
	t.Parallel()
	p, ring := encryptedPool(t, "app", "srv", testKey(1, sticky.KeyActive), testKey(2, sticky.KeyStaged))
	peer, old := requestWithCookie(t, p, "", today)
	ring.Store(mustKeys(t, testKey(1, sticky.KeyRetiring), testKey(2, sticky.KeyActive)))
	went, renewed := requestWithCookie(t, p, old, today+1)
	if went != peer || renewed == old {
		t.Errorf("went to %s with %q, not to %s with a new id", went, renewed, peer)
	}
	ring.Store(mustKeys(t, testKey(2, sticky.KeyActive)))
	if went, same := requestWithCookie(t, p, renewed, today+2); went != peer || same != renewed {
		t.Error("the new id is not followed without the old key")
	}
	if isSticky(t, p, old, today+3) {
		t.Error("the old id is followed without its key")
	}
}

// A client is rebound when its server is unavailable, and does not move back.
func TestRebinding(t *testing.T) {
	t.Parallel()
	p, _ := encryptedPool(t, "app", "srv", testKey(1, sticky.KeyActive))
	home, value := requestWithCookie(t, p, "", today)
	cfg := Config{Key: "app", Servers: servers(2), Sticky: p.sticky.Config}
	cfg.Servers[0].Down = cfg.Servers[0].Name == home
	cfg.Servers[1].Down = cfg.Servers[1].Name == home
	p2 := mustPool(t, cfg, p)
	away, moved := requestWithCookie(t, p2, value, today+1)
	if away == home || moved == value {
		t.Errorf("went to %s with the cookie %q", away, moved)
	}
	p3 := mustPool(t, Config{Key: "app", Servers: servers(2), Sticky: p.sticky.Config}, p2)
	if went, kept := requestWithCookie(t, p3, moved, today+2); went != away || kept != moved {
		t.Errorf("went back to %s with %q", went, kept)
	}
	if st := p3.Status(0).Sticky; st.SentToOtherPeer != 1 || st.SentToBoundPeer != 1 {
		t.Errorf("counted %+v", st)
	}
}

// Plaintext IDs can be accepted during a migration from nginx.
func TestPlainIDsAreAccepted(t *testing.T) {
	t.Parallel()
	p, _ := encryptedPool(t, "app", "srv", testKey(1, sticky.KeyActive))
	p.sticky.AcceptPlaintextIDs = true
	sid := p.Peers()[1].StickyID
	went, value := requestWithCookie(t, p, sid, today)
	if went != p.Peers()[1].AddrText || len(value) != 76 {
		t.Errorf("went to %s, and the cookie became %q", went, value)
	}
	if !isSticky(t, p, sid, today) {
		t.Error("not followed")
	}
	requestWithCookie(t, p, "0123456789abcdef0123456789abcdef", today)
	if p.Status(0).Sticky.RejectedIDs[sticky.RejectMalformed] != 1 {
		t.Error("an unknown id is not counted")
	}
}

// Other nodes are queried only for unknown sessions, and their answer is cached.
func TestUnknownSessionQueriesCluster(t *testing.T) {
	t.Parallel()
	id := []byte("a session")
	queries := 0
	var remote sticky.Session
	s := sticky.NewTable(1<<20, time.Hour)
	p := mustPool(t, Config{
		Key:     "u",
		Servers: servers(3),
		Sticky: sticky.Config{Kind: sticky.Learn, Sessions: s, QueryCluster: func(sticky.SessionKey) (sticky.Session, bool) {
			queries++
			return remote, remote.Server != 0
		}},
	}, nil)
	follow := func() ServerID {
		var a PickArgs
		p.BindSticky(&a, &sticky.State{}, id, 100)
		return a.StickyServerID
	}
	if got := follow(); got != 0 || queries != 1 {
		t.Errorf("bound to %d after %d queries", got, queries)
	}
	remote = sticky.Session{Key: sticky.SessionKeyOf([]byte("another session")), Server: 5, Seen: 90 * sec}
	if got := follow(); got != 0 {
		t.Errorf("bound to %d by an answer about another session", got)
	}
	remote.Key = sticky.SessionKeyOf(id)
	for range 2 {
		if got := follow(); got != 5 || queries != 3 {
			t.Errorf("bound to %d after %d queries", got, queries)
		}
	}
}

// A session that arrives from another node during a request that did not find it stays on its server. Only a request that
// found the session and failed over moves it.
func TestMissedSessionDoesNotMove(t *testing.T) {
	t.Parallel()
	id := []byte("a session")
	s := sticky.NewTable(1<<20, time.Hour)
	p := mustPool(t, Config{Key: "u", Servers: servers(3), Sticky: sticky.Config{Kind: sticky.Learn, Sessions: s}}, nil)
	const goneServer ServerID = 5

	var missed PickArgs
	p.BindSticky(&missed, &sticky.State{}, id, 100)
	p.Pick(&missed)
	s.Merge([]sticky.Session{{Key: sticky.SessionKeyOf(id), Server: goneServer, Seen: 90 * sec}}, 100*sec)
	p.LearnSession(&missed, id, false, 100*sec)
	if got := s.Find(sticky.SessionKeyOf(id), 100*sec); got != goneServer {
		t.Fatalf("a request that missed the session moved it to %d", got)
	}

	var found PickArgs
	p.BindSticky(&found, &sticky.State{}, id, 101)
	peer, _ := p.Pick(&found)
	p.LearnSession(&found, id, false, 101*sec)
	if got := s.Find(sticky.SessionKeyOf(id), 101*sec); got != peer.ID {
		t.Errorf("after a failover the session is bound to %d, want %d", got, peer.ID)
	}
}

func TestRequestDuringFaultOfNodeDoesNotMoveSession(t *testing.T) {
	t.Parallel()
	const unreachableServer ServerID = 5
	id := []byte("a session")
	for startedAt, wantsMove := range map[int64]bool{40: false, 100: false, 102: true} {
		conf := sticky.Config{
			Kind:        sticky.Learn,
			Sessions:    sticky.NewTable(1<<20, time.Hour),
			LastFaultAt: func() time.Time { return time.Unix(100, 0) },
		}
		conf.Sessions.Bind(sticky.SessionKeyOf(id), unreachableServer, true, sec)
		p := mustPool(t, Config{Key: "u", Servers: servers(3), Sticky: conf}, nil)
		var a PickArgs
		p.BindSticky(&a, &sticky.State{}, id, startedAt)
		p.Pick(&a)
		p.LearnSession(&a, id, false, 110*sec)
		if moved := conf.Sessions.Find(sticky.SessionKeyOf(id), 110*sec) != unreachableServer; moved != wantsMove {
			t.Errorf("the request of second %d moved the session: %v, want %v", startedAt, moved, wantsMove)
		}
	}
}
