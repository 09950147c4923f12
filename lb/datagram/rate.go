package datagram

import (
	"slices"
	"sort"
	"time"

	"github.com/weir-lb/weir/lb/epoll"
)

// dueAfter is when a rate allows the datagram behind one of a size. A second's worth may come at once.
func (l *Listener) dueAfter(due int64, size int, rate int64) int64 {
	return max(due, l.now-int64(time.Second)) + int64(size)*int64(time.Second)/rate
}

// pace counts a datagram of a flow's server, whose next ones wait in the socket until the rate allows them.
func (l *Listener) pace(f *flow, size int) {
	if f.downloadDue = l.dueAfter(f.downloadDue, size, f.DownloadRate); f.downloadDue <= l.now {
		return
	}
	l.report(l.epoll.Remove(int(f.fd)))
	l.paced = slices.Insert(l.paced, l.dueBy(f.downloadDue), f)
	l.wakeAt(f.downloadDue)
}

// dueBy is how many of the paced flows may go on at a time.
func (l *Listener) dueBy(t int64) int {
	return sort.Search(len(l.paced), func(i int) bool { return l.paced[i].downloadDue > t })
}

// resume listens to the servers again whose time has come.
func (l *Listener) resume() {
	n := l.dueBy(l.now)
	for _, f := range l.paced[:n] {
		l.touch(f)
		l.report(l.epoll.Add(int(f.fd), epoll.Readable))
	}
	if l.paced = slices.Delete(l.paced, 0, n); len(l.paced) > 0 {
		l.wakeAt(l.paced[0].downloadDue)
	}
}

// unpace forgets a flow that ends.
func (l *Listener) unpace(f *flow) {
	if i := slices.Index(l.paced, f); i >= 0 {
		l.paced = slices.Delete(l.paced, i, i+1)
	}
}
