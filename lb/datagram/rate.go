package datagram

import (
	"slices"
	"sort"
	"time"

	"github.com/weir-lb/weir/lb/epoll"
)

// nextSendTime returns when a limit of rate bytes per second allows the next datagram, after one of size bytes that was
// allowed at due. It permits a burst of one second's worth.
func (l *Listener) nextSendTime(due int64, size int, rate int64) int64 {
	return max(due, l.now-int64(time.Second)) + int64(size)*int64(time.Second)/rate
}

// throttle charges a response to the flow's download rate. If that is exceeded, further responses wait in the socket
// until due.
func (l *Listener) throttle(f *activeFlow, size int) {
	f.nextDownloadAt = l.nextSendTime(f.nextDownloadAt, size, f.DownloadRate)
	if f.nextDownloadAt <= l.now {
		return
	}
	l.reportError(l.epoll.Remove(int(f.upstreamFD)))
	l.throttledFlows = slices.Insert(l.throttledFlows, l.countResumableFlows(f.nextDownloadAt), f)
	l.scheduleExpiry(f.nextDownloadAt)
}

// countResumableFlows returns how many flows paused by their download rate limit may resume by time t.
func (l *Listener) countResumableFlows(t int64) int {
	return sort.Search(len(l.throttledFlows), func(i int) bool { return l.throttledFlows[i].nextDownloadAt > t })
}

// resumeThrottled resumes reading responses for the flows whose rate limit pause has ended.
func (l *Listener) resumeThrottled() {
	n := l.countResumableFlows(l.now)
	for _, f := range l.throttledFlows[:n] {
		l.markFlowActive(f)
		l.reportError(l.epoll.Add(int(f.upstreamFD), epoll.Readable))
	}
	l.throttledFlows = slices.Delete(l.throttledFlows, 0, n)
	if len(l.throttledFlows) > 0 {
		l.scheduleExpiry(l.throttledFlows[0].nextDownloadAt)
	}
}

func (l *Listener) removeThrottled(f *activeFlow) {
	if i := slices.Index(l.throttledFlows, f); i >= 0 {
		l.throttledFlows = slices.Delete(l.throttledFlows, i, i+1)
	}
}
