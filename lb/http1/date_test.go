package http1

import (
	"testing"
	"time"
)

func TestDates(t *testing.T) {
	t.Parallel()
	for at := time.Date(1970, 1, 1, 0, 0, 0, 0, time.UTC); at.Year() < 2120; at = at.Add(1234567 * time.Second) {
		cookie := "Mon, 02-Jan-06 15:04:05 GMT"
		if at.Year() > 2037 {
			cookie = "Mon, 02-Jan-2006 15:04:05 GMT"
		}
		local := at.In(time.FixedZone("east", 3*3600))
		if got, want := string(AppendDate(nil, local)), at.Format("Mon, 02 Jan 2006 15:04:05 GMT"); got != want {
			t.Fatalf("%q, want %q", got, want)
		}
		if got, want := string(AppendCookieDate(nil, local)), at.Format(cookie); got != want {
			t.Fatalf("%q, want %q", got, want)
		}
	}
}

func BenchmarkDate(b *testing.B) {
	buf := make([]byte, 0, 64)
	now := time.Now()
	for b.Loop() {
		buf = AppendCookieDate(buf[:0], now)
	}
}
