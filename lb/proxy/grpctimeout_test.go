package proxy

import (
	"testing"
	"time"
)

func TestParseGRPCTimeout(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]time.Duration{
		"5S": 5 * time.Second, "100m": 100 * time.Millisecond, "2M": 2 * time.Minute,
		"": 0, "S": 0, "5": 0, "5s": 0, "-5S": 0, "99999999H": 0,
	} {
		if got, ok := parseGRPCTimeout([]byte(value)); got != want || ok != (want > 0) {
			t.Errorf("%q: got %v, %t", value, got, ok)
		}
	}
}

func FuzzGRPCTimeout(f *testing.F) {
	f.Add([]byte("2562047H"))
	f.Fuzz(func(t *testing.T, value []byte) {
		if timeout, _ := parseGRPCTimeout(value); timeout < 0 {
			t.Errorf("%q is %v", value, timeout)
		}
	})
}
