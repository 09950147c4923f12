package front

import (
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/statuszone"
)

// Counts are $connections_active and its kind, as nginx has them: each request
// of HTTP/2 counts as one that is written.
func (f *Front) Counts() (active, reading, writing, waiting int64) {
	active, _ = f.clients.Count()
	active += f.deferred()
	reading, writing = f.reading.Load(), f.busy.Load()
	return active, reading, writing, max(active-reading-writing, 0)
}

// Totals are how many connections were accepted and how many requests were read.
func (f *Front) Totals() (connections, requests int64) {
	_, connections = f.clients.Count()
	return connections, int64(f.requests.Load())
}

// Saved is what was counted of all clients, for the process that takes this one's place.
type Saved struct {
	Connections, Requests uint64
	TLS                   []uint64
}

// Save returns what was counted of all clients.
func (f *Front) Save() Saved {
	connections, requests := f.Totals()
	return Saved{uint64(connections), uint64(requests), f.TLS.Save()}
}

// Load adds what the process before this one has counted, so that the numbers of connections go on, too.
func (f *Front) Load(saved Saved) {
	f.clients.Skip(saved.Connections)
	f.requests.Add(saved.Requests)
	f.TLS.Load(saved.TLS)
}

// beginHead notes that a head has come in part only.
func (f *Front) beginHead(x *http1Exchange, now int64) {
	x.began = now
	f.reading.Add(1)
}

// endHead notes that no head is waited for any more.
func (f *Front) endHead(x *http1Exchange) {
	if x.began != 0 {
		x.began = 0
		f.reading.Add(-1)
	}
}

// enterZone notes that the request is in work in the zone of its server.
func (x *exchange) enterZone() {
	if x.srv.Zone != nil && x.r.Explanation == nil {
		x.zoned = true
		x.srv.Zone.Begin(x.c.Number)
	}
}

// countInZones counts the request, which has ended, in the zones of its server and of its location.
func (x *exchange) countInZones() {
	if x.srv.Zone == nil && x.loc.Zone == nil || x.r.Parent != nil {
		return
	}
	r := &x.r
	done := statuszone.Done{
		Status: r.Reply.Status, Answered: r.Reply.HeadSent, Received: r.Length + r.Body.Received + r.Body.Framed, Sent: r.Reply.Sent,
	}
	if x.zoned {
		x.zoned = false
		x.srv.Zone.End(x.c.Number, done)
	} else {
		x.srv.Zone.Count(x.c.Number, done)
	}
	x.loc.Zone.Count(x.c.Number, done)
}

// countHandshake counts what came of a handshake.
func (c *conn) countHandshake(err error) { site.CountHandshake(err, c.Info.TLS, c.countTLS) }

func (c *conn) countTLS(o statuszone.Outcome) {
	c.front.TLS.Count(o)
	if c.sni != nil && c.sni.Zone != nil {
		c.sni.Zone.TLS.Count(o)
	}
}
