package sticky

import (
	"bytes"
	"testing"
)

const today = 1_800_000_000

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
		} else if !ok && why >= NumRejectReasons {
			t.Fatalf("refused as %d", why)
		}
		server := ServerID(number)
		where := scope{aad: bound, upstreamTag: issued % backupBit, cookieMask: number}
		backend := NewBackend(string(value), string(bound), number%2 == 0)
		text := keys.encrypt(nil, &buf, &where, binding{server: server, backend: backend}, int64(issued))
		o, _, ok := keys.decrypt(&buf, bound, text)
		if !ok || o.server != server || o.issuedAt != int64(issued) || o.keyState != KeyActive {
			t.Fatalf("%d at %d became %+v, %t", server, issued, o, ok)
		}
		want := nonceContent{backend: backend, upstreamTag: where.upstreamTag, issuedAt: int64(issued)}
		if got := keys.find(tokenKeyID(&buf)).readNonce(buf[tokenHeaderSize:ciphertextOffset], &where); got != want {
			t.Fatalf("the nonce has %+v, want %+v", got, want)
		}
	})
}

func BenchmarkEncryptedID(b *testing.B) {
	keys := mustKeys(b, testKey(1, KeyActive), testKey(2, KeyRetiring))
	where := newScope("app", "srv_id")
	backend := NewBackend("10.0.0.1:80", "", false)
	var buf [tokenSize]byte
	text := keys.encrypt(nil, &buf, &where, binding{server: 42, backend: backend}, today)
	b.Run("encrypt", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			text = keys.encrypt(text[:0], &buf, &where, binding{server: 42, backend: backend}, today)
		}
	})
	b.Run("decrypt", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			keys.decrypt(&buf, where.aad, text)
		}
	})
}
