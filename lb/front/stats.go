package front

import (
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/statuszone"
)

// ConnCounts returns $connections_active and the related gauges as nginx defines them. Each HTTP/2 request counts as
// writing.
func (f *Front) ConnCounts() (active, reading, writing, waiting int64) {
	active, _ = f.clients.Count()
	active += f.deferred()
	reading, writing = f.reading.Load(), f.activeRequests.Load()
	return active, reading, writing, max(active-reading-writing, 0)
}

// Totals returns the number of connections accepted and requests read.
func (f *Front) Totals() (connections, requests int64) {
	_, connections = f.clients.Count()
	return connections, int64(f.requests.Load())
}

// SavedStats holds the client counters that are handed to the new process in an upgrade.
type SavedStats struct {
	Connections, Requests uint64
	TLS                   []uint64
}

// Save returns the client counters.
func (f *Front) Save() SavedStats {
	connections, requests := f.Totals()
	return SavedStats{uint64(connections), uint64(requests), f.TLS.Save()}
}

// Load adds the old process's counters, so that connection numbers continue too.
func (f *Front) Load(saved SavedStats) {
	f.clients.SkipNumbers(saved.Connections)
	f.requests.Add(saved.Requests)
	f.TLS.Load(saved.TLS)
}

// beginPartialHeader counts a connection as reading an incomplete header.
func (f *Front) beginPartialHeader(x *http1Exchange, now int64) {
	x.headerStart = now
	f.reading.Add(1)
}

// endPartialHeader undoes beginPartialHeader, if it was called.
func (f *Front) endPartialHeader(x *http1Exchange) {
	if x.headerStart != 0 {
		x.headerStart = 0
		f.reading.Add(-1)
	}
}

// enterStatusZone counts the request as active in its server's status zone.
func (x *exchange) enterStatusZone() {
	if x.srv.Zone != nil && x.r.Explanation == nil {
		x.inStatusZone = true
		x.srv.Zone.Begin(x.c.Number)
	}
}

// updateStatusZones records a finished request in the status zones of its server and location.
func (x *exchange) updateStatusZones() {
	if x.srv.Zone == nil && x.loc.Zone == nil || x.r.Parent != nil {
		return
	}
	r := &x.r
	done := statuszone.Result{
		Status: r.Response.Status, Responded: r.Response.HeadersSent, Received: r.Length + r.Body.Received + r.Body.FramingBytes, Sent: r.Response.Sent,
	}
	if x.inStatusZone {
		x.inStatusZone = false
		x.srv.Zone.End(x.c.Number, done)
	} else {
		x.srv.Zone.Count(x.c.Number, done)
	}
	x.loc.Zone.Count(x.c.Number, done)
}

// countHandshake records the result of a TLS handshake.
func (c *conn) countHandshake(err error) { site.CountHandshake(err, c.Info.TLS, c.countTLS) }

func (c *conn) countTLS(o statuszone.Outcome) {
	c.front.TLS.Count(o)
	if c.sni != nil && c.sni.Zone != nil {
		c.sni.Zone.TLS.Count(o)
	}
}
