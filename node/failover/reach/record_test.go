package reach

import (
	"bytes"
	"slices"
	"testing"

	"github.com/weir-lb/weir/gossip"
)

func TestReachRecordFormat(t *testing.T) {
	t.Parallel()
	got := reachRecord{failed: []upstreamHash{hashUpstream("123456789")}, reached: []upstreamHash{2}}.encode()
	if want := "\x01\xcb\xf4\x39\x26\x00\x00\x00\x02"; string(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzReachRecord(f *testing.F) {
	f.Add([]byte("\x01abcdefghi"))
	f.Add(bytes.Repeat([]byte{30}, 300))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := decodeReachRecord(b)
		encoded := r.encode()
		again := decodeReachRecord(encoded)
		isSame := slices.Equal(again.failed, r.failed[:min(len(r.failed), maxFailedPerRecord)]) &&
			slices.Equal(again.reached, r.reached[:min(len(r.reached), maxReachedPerRecord)])
		if !isSame || len(encoded) > gossip.MaxRecordValueSize {
			t.Errorf("%v became %v in %d bytes", r, again, len(encoded))
		}
	})
}

func TestUsageRecordFormat(t *testing.T) {
	t.Parallel()
	got := usageRecord{total: usage{Use: 1, Served: 1023}, upstreams: []usageEntry{{hash: 2, usage: usage{Use: 3}}}}.encode()
	if want := "\x04\x28\x00\x00\x00\x02\x08\x00"; string(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzUsageRecord(f *testing.F) {
	f.Add([]byte("\x04\x28abcdefghi"))
	f.Add(bytes.Repeat([]byte{255}, 300))
	f.Fuzz(func(t *testing.T, b []byte) {
		encoded := decodeUsageRecord(b).encode()
		if len(encoded) > gossip.MaxRecordValueSize || (len(b) >= usageSize && !bytes.HasPrefix(b, encoded)) {
			t.Errorf("%q became %q", b, encoded)
		}
	})
}
