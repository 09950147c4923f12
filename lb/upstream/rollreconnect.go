package upstream

// A client without a sticky session that reopens a closed WebSocket or event stream looks like a new one. While a roll closes streams,
// it therefore moves all new ones. It does not do so at other times, because the first servers that are done would get most streams.

// reconnects says from which server, and until when, the clients of closed streams are expected.
type reconnects struct {
	addr  string
	until int64 // on the clock of PickArgs.Now
}

// ExpectReconnects announces that the running roll closes the streams of an address, whose clients will have returned by a time.
func (u *Upstream) ExpectReconnects(addr string, until int64) {
	if pool := u.Pool(); pool != nil && pool.HasRoll() {
		pool.shared.reconnects.Store(&reconnects{addr: addr, until: until})
	}
}

// SetOpensStream marks the request of a WebSocket or event stream during a roll.
func (a *PickArgs) SetOpensStream() { a.opensStream = true }

// closedAddrOf returns the address whose closed stream a request without a sticky server may replace, or "".
func (p *Pool) closedAddrOf(a *PickArgs) string {
	r := p.shared.reconnects.Load()
	if r == nil || a.Now > r.until {
		return ""
	}
	if !a.opensStream || a.hasStickyServer() || p.hashes() {
		return ""
	}
	return r.addr
}
