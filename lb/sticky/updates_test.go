package sticky

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// Changes are queued for other nodes, mere use only once per half timeout, and merged entries never.
func TestSessionUpdates(t *testing.T) {
	t.Parallel()
	s := NewTable(1<<20, time.Minute)
	s.Bind(key(9), 9, true, 0) // tracking is not enabled yet
	var woken []int
	s.TrackUpdates(func(n int) { woken = append(woken, n) })
	expect := func(want string) {
		t.Helper()
		var got []string
		for _, l := range s.TakeUpdates(nil) {
			n := slices.IndexFunc([]SessionKey{key(1), key(2), key(9)}, func(k SessionKey) bool { return k == l.Key })
			got = append(got, fmt.Sprintf("%d=%d@%d", []int{1, 2, 9}[n], l.Server, l.Seen/sec))
		}
		if text := strings.Join(got, " "); text != want {
			t.Errorf("updates = %q, want %q", text, want)
		}
	}
	expect("")
	s.Bind(key(1), 7, true, 1*sec)
	s.Bind(key(2), 7, true, 2*sec)
	s.Bind(key(1), 7, false, 3*sec)
	expect("1=7@1 2=7@2")
	s.Bind(key(1), 7, true, 31*sec)
	expect("")
	s.Bind(key(1), 7, false, 32*sec)
	s.Bind(key(1), 7, false, 40*sec)
	expect("1=7@32")
	s.Bind(key(2), 8, false, 40*sec) // its server was unavailable
	s.Bind(key(9), 9, false, 41*sec)
	expect("2=8@40 9=9@41")
	s.Merge([]Session{{key(1), 3, 50 * sec}}, 50*sec)
	s.Bind(key(1), 3, false, 60*sec)
	expect("")
	s.TrackUpdates(nil)
	s.Bind(key(1), 7, true, 63*sec)
	expect("")
	if want := []int{1, 1, 1}; !slices.Equal(woken, want) {
		t.Errorf("woken %v, not %v", woken, want)
	}
}

// If updates are not collected, the excess is dropped and counted, and queued again on the session's next use.
func TestSessionUpdatesAreBounded(t *testing.T) {
	t.Parallel()
	s := NewTable(1<<30, time.Hour)
	many := 0
	s.TrackUpdates(func(n int) {
		if n == UpdateBatchSize {
			many++
		}
	})
	for n := range maxPendingUpdates + 5 {
		s.Bind(key(n), 1, true, int64(n))
	}
	if st := s.Status(); st.DroppedUpdates != 5 || many != 1 {
		t.Errorf("%d dropped updates, %d batch notifications; want 5, 1", st.DroppedUpdates, many)
	}
	if n := len(s.TakeUpdates(nil)); n != maxPendingUpdates {
		t.Errorf("got %d updates, want maxPendingUpdates", n)
	}
	s.Bind(key(maxPendingUpdates), 1, false, maxPendingUpdates+10)
	s.Bind(key(1), 1, false, maxPendingUpdates+10)
	if updates := s.TakeUpdates(nil); len(updates) != 1 || updates[0].Key != key(maxPendingUpdates) {
		t.Errorf("unexpected updates: %v", updates)
	}
}

// An entry with a future timestamp does not live longer than allowed.
func TestFutureTimestampsAreCapped(t *testing.T) {
	t.Parallel()
	s := NewTable(1<<20, time.Minute)
	s.Merge([]Session{{key(1), 1, 1000 * sec}}, 100*sec)
	if l, ok := s.Get(key(1), 100*sec); !ok || l.Seen != 105*sec {
		t.Errorf("%v, %v", l, ok)
	}
	s.Bind(key(1), 2, false, 106*sec)
	if got := s.Find(key(1), 106*sec); got != 2 {
		t.Errorf("after a later use the session is bound to %d, want 2", got)
	}
	if _, ok := s.Get(key(1), 167*sec); ok {
		t.Error("Get returned an expired session")
	}
}

// A table can be read in pages while it is in use, and a large one imports quickly page by page.
func TestSessionPagination(t *testing.T) {
	t.Parallel()
	const n = 50_000
	s := NewTable(1<<30, time.Hour)
	for i := range n {
		s.Bind(key(i), ServerID(i+1), true, int64(i))
	}
	copied := NewTable(1<<30, time.Hour)
	held := 0
	var at Cursor
	for chunk := s.NextPage(&at, UpdateBatchSize); len(chunk) > 0; chunk = s.NextPage(&at, UpdateBatchSize) {
		held += len(chunk)
		copied.Merge(chunk, n)
		if held == 2*UpdateBatchSize {
			s.Bind(chunk[UpdateBatchSize-1].Key, 1, false, n) // the entry at the cursor
			s.Bind(key(0), 1, false, n+1)                     // formerly the last entry
		}
	}
	if held != n-1 || copied.Status().Used != n-1 {
		t.Errorf("%d read, %d copied of %d, of which one became a pending update", held, copied.Status().Used, n)
	}
	if got := copied.Find(key(77), n); got != 78 {
		t.Errorf("session 77 is bound to %d, want 78", got)
	}
}
