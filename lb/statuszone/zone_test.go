package statuszone

import (
	"maps"
	"testing"
)

func TestZone(t *testing.T) {
	t.Parallel()
	var none *Zone
	none.BeginRequest(1)
	none.EndRequest(1, RequestResult{})
	none.RecordRequest(1, RequestResult{})
	z := &Zone{}
	for conn := range uint64(20) {
		z.BeginRequest(conn)
		if conn > 0 {
			z.EndRequest(conn, RequestResult{Status: 200 + int(conn%2), Responded: conn != 5, BytesReceived: 10, BytesSent: 100})
		}
	}
	z.RecordRequest(3, RequestResult{Status: 999, Responded: true})
	c := z.Counts()
	if c.Processing != 1 || c.Received != 190 || c.Sent != 1900 || c.Discarded != 2 ||
		c.Requests() != 21 || !maps.Equal(c.Statuses, map[int]uint64{200: 9, 201: 9}) {
		t.Errorf("%+v", c)
	}
	z.Reset()
	if c := z.Counts(); c.Processing != 1 || c.Sent != 0 || len(c.Statuses) != 0 {
		t.Errorf("after the reset: %+v", c)
	}
}

// BenchmarkZone measures a zone's overhead per request.
func BenchmarkZone(b *testing.B) {
	z := &Zone{}
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for n := uint64(0); pb.Next(); n++ {
			z.BeginRequest(n)
			z.EndRequest(n, RequestResult{Status: 200, Responded: true, BytesReceived: 100, BytesSent: 1000})
		}
	})
}

func TestZoneWithoutTrafficHasNoCounters(t *testing.T) {
	t.Parallel()
	var z Zone
	z.Reset()
	z.Load(z.Save())
	if z.WasUsed() {
		t.Error("a zone without traffic has counters")
	}
	z.RecordRequest(1, RequestResult{})
	z.Reset()
	if !z.WasUsed() {
		t.Error("a reset has hidden the traffic")
	}
}
