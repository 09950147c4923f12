package transport

import "sync/atomic"

// TrafficStats counts what a node has exchanged with the others over its link, without the overhead of TLS. A message is
// one read or write.
type TrafficStats struct {
	BytesIn, BytesOut       uint64
	MessagesIn, MessagesOut uint64
}

type trafficCounter struct{ bytes, messages atomic.Uint64 }

func (t *trafficCounter) add(n int) {
	if n > 0 {
		t.bytes.Add(uint64(n))
		t.messages.Add(1)
	}
}

// Traffic returns the totals since the link was opened.
func (l *Link) Traffic() TrafficStats {
	return TrafficStats{l.inTraffic.bytes.Load(), l.outTraffic.bytes.Load(), l.inTraffic.messages.Load(), l.outTraffic.messages.Load()}
}

// Read implements net.Conn.
func (c *Conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.link.inTraffic.add(n)
	return n, err
}

// Write implements net.Conn.
func (c *Conn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.link.outTraffic.add(n)
	return n, err
}
