package datagram

import (
	"bytes"
	"net/netip"
	"time"
)

// Newcomer is a client without a flow.
type Newcomer struct {
	Client netip.AddrPort
	Local  netip.AddrPort // the address of ours that it has reached
	First  []byte         // its first datagram, void when Open has returned

	listener *Listener
	from     *client
}

// mostAside bounds how many newcomers are decided on aside.
const mostAside = 256

// decision is what was decided on a newcomer aside.
type decision struct {
	from   client
	first  []byte
	flow   Flow
	answer []byte
	ok     bool
}

// Aside has a newcomer decided on by a goroutine of its own, since that may take its time, as names do that are looked up. Open
// returns false then. Some of what the client sends meanwhile is kept. False: too many wait already.
func (n *Newcomer) Aside(decide func() (f Flow, answer []byte, ok bool)) bool {
	l := n.listener
	if len(l.aside) >= mostAside {
		return false
	}
	l.aside[*n.from] = nil
	d := decision{from: *n.from, first: bytes.Clone(n.First)}
	go func() {
		d.flow, d.answer, d.ok = decide()
		l.mu.Lock()
		late := l.shut
		if !late {
			l.decided = append(l.decided, d)
		}
		l.mu.Unlock()
		if late {
			d.drop()
			return
		}
		l.wake()
	}()
	return true
}

// wake makes the listener's goroutine call adopt. It may be called from any goroutine.
func (l *Listener) wake() {
	l.news.Store(true)
	_ = l.epoll.SetDeadline(time.Unix(1, 0)) // fails when it was closed, after which nobody waits
}

// mostKeptAside is how many bytes a newcomer may send while it is decided on; as many datagrams as a batch has at most.
const mostKeptAside = 32 << 10

// keepAside tells whether a client is being decided on, and keeps its datagram if there is room.
func (l *Listener) keepAside(from *client, data []byte) bool {
	kept, waits := l.aside[*from]
	size := len(data)
	for _, one := range kept {
		size += len(one)
	}
	if waits && len(kept) < batchSize && size <= mostKeptAside {
		l.aside[*from] = append(kept, bytes.Clone(data))
	}
	return waits
}

// drop ends a flow that has not begun.
func (d *decision) drop() {
	if d.ok {
		d.flow.Owner.Ended(&Counts{}, ErrClosed)
	}
}

// adopt applies what other goroutines have asked for: the budget, and what was decided aside.
func (l *Listener) adopt() {
	l.news.Store(false)
	l.shed()
	l.mu.Lock()
	decided := l.decided
	l.decided = nil
	l.mu.Unlock()
	for i := range decided {
		d := &decided[i]
		since := l.aside[d.from]
		delete(l.aside, d.from)
		switch {
		case d.ok:
			l.load(d.first)
			if f := l.install(&d.from, d.flow); f != nil {
				l.forward(f, 0, 1)
			}
			l.requests.renew(1)
		case d.answer != nil:
			l.answer(&d.from, d.answer)
		}
		for _, data := range since {
			l.passKept(&d.from, data)
		}
	}
}

// abandon ends what was decided aside and comes too late.
func (l *Listener) abandon() {
	l.mu.Lock()
	l.shut = true
	decided := l.decided
	l.mu.Unlock()
	for i := range decided {
		decided[i].drop()
	}
}
