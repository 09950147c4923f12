package link

import "sync/atomic"

// Traffic counts what a node has exchanged with the others over its link, without the overhead of TLS. A message is
// one read or write.
type Traffic struct {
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
func (l *Link) Traffic() Traffic {
	return Traffic{l.in.bytes.Load(), l.out.bytes.Load(), l.in.messages.Load(), l.out.messages.Load()}
}

// Read implements net.Conn.
func (c *Conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.link.in.add(n)
	return n, err
}

// Write implements net.Conn.
func (c *Conn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.link.out.add(n)
	return n, err
}
