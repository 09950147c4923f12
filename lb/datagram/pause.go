package datagram

import (
	"github.com/weir-lb/weir/lb/epoll"
)

// Pause stops reading client datagrams, leaving them for another process or for Resume. Responses are still forwarded,
// and flows time out normally.
func (l *Listener) Pause() error {
	l.paused.Store(true)
	return l.epoll.Remove(l.fd)
}

// Resume undoes Pause.
func (l *Listener) Resume() error {
	l.paused.Store(false)
	return l.epoll.Add(l.fd, epoll.Readable)
}
