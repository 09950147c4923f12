package upstream

import (
	"bytes"
	"encoding/base64"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
)

// testKey returns a sticky key with a fixed test secret.
func testKey(n byte, state KeyState) StickyKey {
	k := StickyKey{State: state}
	for i := range k.Secret {
		k.Secret[i] = n
	}
	k.ID = KeyID(&k.Secret)
	return k
}

func mustKeys(t testing.TB, list ...StickyKey) *KeyRing {
	t.Helper()
	k, err := NewKeyRing(list)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// encryptedPool returns a pool of two servers with encrypted sticky IDs.
func encryptedPool(t testing.TB, name, cookie string, keys ...StickyKey) (*Pool, *atomic.Pointer[KeyRing]) {
	t.Helper()
	ring := new(atomic.Pointer[KeyRing])
	ring.Store(mustKeys(t, keys...))
	return mustPool(t, Config{
		Key:     config.UpstreamKey(name),
		Servers: servers(2),
		Sticky:  StickyConfig{Kind: StickyCookie, CookieName: cookie, Keys: ring},
	}, nil), ring
}

// requestWithCookie makes one request with the cookie value and returns the chosen peer and the new value.
func requestWithCookie(t testing.TB, p *Pool, value string, now int64) (peer, cookie string) {
	t.Helper()
	var a PickArgs
	var tie StickyState
	a.Now = now * int64(time.Second)
	p.BindSticky(&a, &tie, []byte(value), now)
	picked, err := p.Pick(&a)
	if err != nil {
		t.Fatal(err)
	}
	p.Release(&a, AttemptOutcome{Now: a.Now, Status: 200, HeaderTime: -1})
	return picked.AddrText, string(p.AppendStickyID(nil, &a, &tie, now))
}

const today = 1_800_000_000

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
	p, _ := encryptedPool(t, "app", "srv", testKey(1, KeyActive), testKey(2, KeyRetiring), testKey(3, KeyStaged))
	from := func(name, cookie string, key StickyKey, age int64) string {
		key.State = KeyActive
		other, _ := encryptedPool(t, name, cookie, key)
		_, value := requestWithCookie(t, other, "", today-age)
		return value
	}
	good := from("app", "srv", testKey(1, KeyActive), 0)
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
		refused        RejectReason // counted if the value is ignored
	}{
		{"its own", good, true, true, 0},
		{"eleven hours old", from("app", "srv", testKey(1, KeyActive), 11*3600), true, true, 0},
		{"twelve hours old", from("app", "srv", testKey(1, KeyActive), 12*3600), true, false, 0},
		{"thirty days old", from("app", "srv", testKey(1, KeyActive), 30*day), true, false, 0},
		{"older", from("app", "srv", testKey(1, KeyActive), 30*day+1), false, false, RejectExpired},
		{"of a retiring key", from("app", "srv", testKey(2, KeyActive), 0), true, false, 0},
		{"of the next key", from("app", "srv", testKey(3, KeyActive), 0), true, true, 0},
		{"of an unknown key", from("app", "srv", testKey(4, KeyActive), 0), false, false, RejectUnknownKey},
		{"from a clock somewhat ahead", from("app", "srv", testKey(1, KeyActive), -60), true, true, 0},
		{"from a clock far ahead", from("app", "srv", testKey(1, KeyActive), -3600), true, false, 0},
		{"of another upstream", from("api", "srv", testKey(1, KeyActive), 0), false, false, RejectForged},
		{"of another cookie", from("app", "srv2", testKey(1, KeyActive), 0), false, false, RejectForged},
		{"names run together otherwise", from("ap", "psrv", testKey(1, KeyActive), 0), false, false, RejectForged},
		{"with another version", edit(0, 2), false, false, RejectMalformed},
		{"with another key id", edit(1, 1), false, false, RejectUnknownKey},
		{"with another nonce", edit(3, 1), false, false, RejectForged},
		{"with another box", edit(30, 1), false, false, RejectForged},
		{"with another tag", edit(56, 1), false, false, RejectForged},
		{"truncated", good[:75], false, false, RejectMalformed},
		{"too long", good + "A", false, false, RejectMalformed},
		{"no base64url", strings.Repeat("+", 76), false, false, RejectMalformed},
		{"nginx's", p.Peers()[0].StickyID, false, false, RejectMalformed},
	} {
		before := p.Status(0).Sticky
		if got := isSticky(t, p, c.value, today); got != c.follows {
			t.Errorf("%s: follows %t", c.name, got)
		}
		if _, cookie := requestWithCookie(t, p, c.value, today); (cookie == c.value) != c.echos {
			t.Errorf("%s: the returned cookie is %q", c.name, cookie)
		}
		after := p.Status(0).Sticky
		for r := range numRejectReasons {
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
func TestEncryptedIDLivesAsLongAsCookie(t *testing.T) {
	t.Parallel()
	ring := new(atomic.Pointer[KeyRing])
	ring.Store(mustKeys(t, testKey(1, KeyActive)))
	p := mustPool(t, Config{Servers: servers(2), Sticky: StickyConfig{Kind: StickyCookie, CookieName: "srv", Keys: ring, Lifetime: time.Hour}}, nil)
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
	p, ring := encryptedPool(t, "app", "srv", testKey(1, KeyActive), testKey(2, KeyStaged))
	peer, old := requestWithCookie(t, p, "", today)
	ring.Store(mustKeys(t, testKey(1, KeyRetiring), testKey(2, KeyActive)))
	went, renewed := requestWithCookie(t, p, old, today+1)
	if went != peer || renewed == old {
		t.Errorf("went to %s with %q, not to %s with a new id", went, renewed, peer)
	}
	ring.Store(mustKeys(t, testKey(2, KeyActive)))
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
	p, _ := encryptedPool(t, "app", "srv", testKey(1, KeyActive))
	home, value := requestWithCookie(t, p, "", today)
	cfg := Config{Key: "app", Servers: servers(2), Sticky: p.sticky.StickyConfig}
	cfg.Servers[0].Down = cfg.Servers[0].Name == home
	cfg.Servers[1].Down = cfg.Servers[1].Name == home
	p2 := mustPool(t, cfg, p)
	away, moved := requestWithCookie(t, p2, value, today+1)
	if away == home || moved == value {
		t.Errorf("went to %s with the cookie %q", away, moved)
	}
	p3 := mustPool(t, Config{Key: "app", Servers: servers(2), Sticky: p.sticky.StickyConfig}, p2)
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
	p, _ := encryptedPool(t, "app", "srv", testKey(1, KeyActive))
	p.sticky.AcceptPlaintextIDs = true
	sid := p.Peers()[1].StickyID
	went, value := requestWithCookie(t, p, sid, today)
	if went != p.Peers()[1].AddrText || len(value) != encodedTokenSize {
		t.Errorf("went to %s, and the cookie became %q", went, value)
	}
	if !isSticky(t, p, sid, today) {
		t.Error("not followed")
	}
	requestWithCookie(t, p, "0123456789abcdef0123456789abcdef", today)
	if p.Status(0).Sticky.RejectedIDs[RejectMalformed] != 1 {
		t.Error("an unknown id is not counted")
	}
}

func TestKeyRing(t *testing.T) {
	t.Parallel()
	one := testKey(1, KeyActive)
	two := testKey(2, KeyStaged)
	twin := two
	twin.ID = one.ID
	for name, list := range map[string][]StickyKey{
		"no sticky key is active":                              {two},
		"more than one sticky key is active":                   {one, testKey(2, KeyActive)},
		"duplicate sticky key ID " + strconv.Itoa(int(one.ID)): {one, twin},
	} {
		if _, err := NewKeyRing(list); err == nil || err.Error() != name {
			t.Errorf("%v, not %q", err, name)
		}
	}
	raw := bytes.Repeat([]byte{'z'}, 32)
	digits := strings.Repeat("7a", 32)
	for text, ok := range map[string]bool{
		string(raw):                             true,
		digits:                                  true,
		"# mine\n\n  " + digits + " \n":         true,
		digits[:32] + " # half\n" + digits[32:]: true,
		strings.ToUpper(digits) + "\n":          true,
		"":                                      false,
		digits[:63]:                             false,
		digits + "7a":                           false,
		digits[:62] + "xy":                      false,
		"# " + digits:                           false,
	} {
		secret, err := ParseKey([]byte(text))
		if (err == nil) != ok || (ok && string(secret[:]) != string(raw)) {
			t.Errorf("%q: %q, %v", text, secret, err)
		}
		if err != nil && strings.Contains(err.Error(), "7a") {
			t.Errorf("the error shows the secret: %v", err)
		}
	}
	if back, err := ParseKey(FormatKey(&one.Secret)); err != nil || back != one.Secret {
		t.Errorf("ParseKey cannot read FormatKey's output: %v", err)
	}
}

// FuzzEncryptedID checks that only IDs encrypted by the ring are accepted, and that they decrypt to the original values.
func FuzzEncryptedID(f *testing.F) {
	keys := mustKeys(f, testKey(1, KeyActive), testKey(2, KeyRetiring))
	// A constant, because each fuzzing process would produce a different ciphertext.
	good := []byte("AUi1AovETr2MSdgYSouJEumClY0i09BQYo_QcLZuvCW9uevyf1Ht05zRvneboR7d0zGeYay8woHV")
	var buf [tokenSize]byte
	if _, _, ok := keys.decrypt(&buf, []byte("u"), good); !ok {
		f.Fatal("a good id is refused")
	}
	f.Add(good, []byte("u"), uint64(42), uint32(today))
	f.Add(good[:20], []byte("v"), uint64(0), uint32(0))
	f.Fuzz(func(t *testing.T, value, bound []byte, number uint64, issued uint32) {
		var buf [tokenSize]byte
		if o, why, ok := keys.decrypt(&buf, bound, value); ok && !bytes.Equal(value, good) {
			t.Fatalf("opened %q as %+v", value, o)
		} else if !ok && why >= numRejectReasons {
			t.Fatalf("refused as %d", why)
		}
		server := ServerID(number)
		text := keys.encrypt(nil, &buf, bound, server, int64(issued))
		o, _, ok := keys.decrypt(&buf, bound, text)
		if !ok || o.server != server || o.issuedAt != int64(issued) || o.keyState != KeyActive {
			t.Fatalf("%d at %d became %+v, %t", server, issued, o, ok)
		}
	})
}
