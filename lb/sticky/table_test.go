package sticky

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

// sec is one second on the session table's clock.
const sec = int64(time.Second)

func key(n int) SessionKey {
	return SessionKeyOf(binary.BigEndian.AppendUint32(nil, uint32(n)))
}

// TestLearnedSessions covers the life cycle of a session entry.
func TestLearnedSessions(t *testing.T) {
	t.Parallel()
	s := NewTable(zoneBytesPerSession*3, time.Minute)
	find := func(n int, at int64, want ServerID) {
		t.Helper()
		if got := s.Find(key(n), at*sec); got != want {
			t.Errorf("session %d at %d s is bound to %d, want %d", n, at, got, want)
		}
	}
	s.Bind(key(1), 7, false, 0)
	find(1, 0, 0) // only a response that creates the session adds it
	s.Bind(key(1), 7, true, 0)
	find(1, 60, 7)
	find(1, 61, 0)
	s.Bind(key(1), 7, false, 50*sec)
	find(1, 110, 7)
	s.Bind(key(1), 8, false, 60*sec)
	find(1, 61, 8) // rebound because its server was unavailable
	s.Merge([]Session{{Key: key(1), Seen: 61 * sec}}, 61*sec)
	find(1, 61, 8) // an entry without a server is ignored
	s.Bind(key(1), 9, true, 63*sec)
	find(1, 63, 9)

	for n := 2; n <= 4; n++ {
		s.Bind(key(n), ServerID(n), true, int64(62+n)*sec)
	}
	find(1, 66, 0) // evicted as least recently used
	find(2, 66, 2)
	s.Bind(key(2), 2, false, 67*sec)
	s.Bind(key(5), 5, true, 68*sec)
	find(3, 68, 0)
	find(2, 68, 2)
	if st := s.Status(); st != (TableStatus{Used: 3, Limit: 3, Evicted: 2}) {
		t.Errorf("%+v", st)
	}
	s.Expire(127 * sec)
	if st := s.Status(); st.Used != 2 {
		t.Errorf("%d sessions after those not used since 66 s have expired", st.Used)
	}
	s.Configure(zoneBytesPerSession, time.Hour)
	s.Bind(key(6), 6, true, 128*sec)
	if st := s.Status(); st.Used != 1 || st.Limit != 1 {
		t.Errorf("%+v after the table shrank", st)
	}
	find(6, 128+3600, 6)
}

// Setting the clock back neither breaks the LRU order nor expires sessions early.
func TestSessionsSurviveClockChanges(t *testing.T) {
	t.Parallel()
	s := NewTable(zoneBytesPerSession*2, time.Minute)
	s.Bind(key(1), 1, true, 3600*sec)
	s.Bind(key(2), 2, true, 10*sec)
	s.Bind(key(3), 3, true, 11*sec)
	one := s.Find(key(1), 12*sec)
	two := s.Find(key(2), 12*sec)
	three := s.Find(key(3), 12*sec)
	if one != 0 || two != 2 || three != 3 {
		t.Errorf("found %d, %d, %d", one, two, three)
	}
}

// allSessions returns a table's entries, newest first.
func allSessions(s *Table) []Session { return s.NextPage(&Cursor{}, 1<<30) }

// Tables converge on the same updates regardless of order, batching or duplicates.
func TestSessionTablesConverge(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	var words []Session
	for range 400 {
		words = append(words, Session{Key: key(rng.IntN(50)), Server: ServerID(1 + rng.Uint64N(3)), Seen: rng.Int64N(100) * sec})
	}
	const now = 100 * sec
	compare := func(a, b Session) int { return strings.Compare(string(a.Key[:]), string(b.Key[:])) }
	applyUpdates := func(s *Table) []Session {
		all := slices.Clone(words)
		rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		for chunk := range slices.Chunk(all, 1+rng.IntN(100)) {
			s.Merge(chunk, now)
		}
		held := allSessions(s)
		if !slices.IsSortedFunc(held, func(a, b Session) int { return int(b.Seen - a.Seen) }) {
			t.Error("the table is out of order")
		}
		slices.SortFunc(held, compare)
		return held
	}
	first := NewTable(1<<20, time.Minute)
	want := applyUpdates(first)
	if len(want) == 0 || len(want) > 50 {
		t.Fatalf("%d sessions", len(want))
	}
	for range 20 {
		if got := applyUpdates(NewTable(1<<20, time.Minute)); !slices.Equal(got, want) {
			t.Fatalf("two tables differ:\n%v\n%v", got, want)
		}
	}
	if got := applyUpdates(first); !slices.Equal(got, want) {
		t.Error("applying the same updates again changed the table")
	}
	copied := NewTable(1<<20, time.Minute)
	copied.Merge(allSessions(first), now)
	if !slices.Equal(allSessions(copied), allSessions(first)) {
		t.Error("the merged copy differs from the original table")
	}
}

// A table never exceeds its limit and keeps exactly the newest sessions.
func TestSessionsStayBounded(t *testing.T) {
	t.Parallel()
	const limit = 1000
	s := NewTable(limit*zoneBytesPerSession, time.Hour)
	rng := rand.New(rand.NewPCG(3, 4))
	for n := range 5 * limit {
		s.Bind(key(n), 1, true, int64(n)*sec)
		if rng.IntN(3) == 0 {
			s.Bind(key(rng.IntN(n+1)), 2, false, int64(n)*sec)
		}
		if n%500 == 0 {
			s.Merge([]Session{{Key: key(-1 - n), Server: 1, Seen: 0}}, int64(n)*sec)
		}
	}
	held := allSessions(s)
	if st := s.Status(); len(held) != limit || st.Used != limit {
		t.Errorf("%d sessions listed, %+v", len(held), st)
	}
	back := 0
	for i := s.lru.oldest(); i != 0; i = s.lru.at(i).newer {
		back++
	}
	if back != limit || len(s.lru.chunks) > 3 {
		t.Errorf("%d sessions from the other end, %d chunks", back, len(s.lru.chunks))
	}
}

// Finding and refreshing a session do not allocate.
func TestSessionsDoNotAllocate(t *testing.T) {
	s := NewTable(1<<20, time.Hour)
	id := []byte("0123456789abcdef0123456789abcdef")
	s.TrackUpdates(func(int) {})
	s.Bind(SessionKeyOf(id), 1, true, 0)
	now := int64(0)
	if n := testing.AllocsPerRun(100, func() {
		now++
		s.Find(SessionKeyOf(id), now)
		s.Bind(SessionKeyOf(id), 1, false, now)
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// BenchmarkSessions measures one Find and one Bind at several table sizes.
func BenchmarkSessions(b *testing.B) {
	for _, n := range []int{100, 100_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			s := NewTable(1<<30, time.Hour)
			keys := make([]SessionKey, n)
			for i := range keys {
				keys[i] = key(i)
				s.Bind(keys[i], 1, true, int64(i))
			}
			b.ReportAllocs()
			i := 0
			for b.Loop() {
				i++
				k := keys[i*7919%n]
				s.Find(k, int64(n+i))
				s.Bind(k, 1, false, int64(n+i))
			}
		})
	}
}

// A full table uses about as much memory as its zone size.
func TestSessionMemoryMatchesZoneSize(t *testing.T) {
	const size = 8 << 20
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // what a sync.Pool or a cleanup holds survives one cycle
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	s := NewTable(size, time.Hour)
	for n := range 2 * size / zoneBytesPerSession {
		s.Bind(key(n), 1, true, int64(n))
	}
	// The table is measured by dropping it, because the memory of earlier tests may be freed while it is filled.
	withTable := heap()
	st := s.Status()
	took := withTable - heap()
	if st.Used != st.Limit || took > size*5/4 || took < size/4 {
		t.Errorf("%d sessions in %d bytes, of a zone of %d", st.Used, took, int64(size))
	} else {
		t.Logf("%d bytes for each of %d sessions", took/int64(st.Used), st.Used)
	}
}
