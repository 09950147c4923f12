package datagram

import (
	"slices"
	"sort"
	"time"

	"github.com/weir-lb/weir/lb/epoll"
)

// dueAfter returns when rate allows the next datagram after one of size bytes. It permits a burst of one second's
// worth.
func (l *Listener) dueAfter(due int64, size int, rate int64) int64 {
	return max(due, l.now-int64(time.Second)) + int64(size)*int64(time.Second)/rate
}

// throttle charges a response to the flow's download rate. If that is exceeded, further responses wait in the socket
// until due.
func (l *Listener) throttle(f *flow, size int) {
	if f.downloadDue = l.dueAfter(f.downloadDue, size, f.DownloadRate); f.downloadDue <= l.now {
		return
	}
	l.report(l.epoll.Remove(int(f.fd)))
	l.throttled = slices.Insert(l.throttled, l.countDue(f.downloadDue), f)
	l.wakeAt(f.downloadDue)
}

// countDue returns how many throttled flows may resume by time t.
func (l *Listener) countDue(t int64) int {
	return sort.Search(len(l.throttled), func(i int) bool { return l.throttled[i].downloadDue > t })
}

// resumeThrottled resumes reading from the flows that are due.
func (l *Listener) resumeThrottled() {
	n := l.countDue(l.now)
	for _, f := range l.throttled[:n] {
		l.touch(f)
		l.report(l.epoll.Add(int(f.fd), epoll.Readable))
	}
	if l.throttled = slices.Delete(l.throttled, 0, n); len(l.throttled) > 0 {
		l.wakeAt(l.throttled[0].downloadDue)
	}
}

// removeThrottled removes a closing flow from the throttled list.
func (l *Listener) removeThrottled(f *flow) {
	if i := slices.Index(l.throttled, f); i >= 0 {
		l.throttled = slices.Delete(l.throttled, i, i+1)
	}
}
