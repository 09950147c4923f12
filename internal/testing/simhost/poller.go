package simhost

import (
	"os"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// The poller cannot wait in the kernel, so it looks for events: soon after a descriptor was used, and then less and less often.
const (
	minPollInterval = 10 * time.Microsecond
	maxPollInterval = 20 * time.Millisecond
)

// poller wakes the goroutines that wait for real descriptors.
type poller struct {
	epoll int
	timer *time.Timer

	mu       sync.Mutex
	interval time.Duration
	byFD     map[int32]*descriptor
}

// startPoller runs a poller until the test ends, and then closes the remaining descriptors.
func startPoller(t testing.TB) *poller {
	t.Helper()
	epoll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	p := &poller{epoll: epoll, timer: time.NewTimer(maxPollInterval), interval: maxPollInterval, byFD: map[int32]*descriptor{}}
	stop := make(chan struct{})
	go p.run(stop)
	t.Cleanup(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, d := range p.byFD {
			go d.Close()
		}
		close(stop)
	})
	return p
}

func (p *poller) run(stop <-chan struct{}) {
	defer unix.Close(p.epoll)
	events := make([]unix.EpollEvent, 256)
	for {
		select {
		case <-stop:
			return
		case <-p.timer.C:
		}
		n, _ := unix.EpollWait(p.epoll, events, 0) // the next call repeats an interrupted one
		p.dispatch(events[:max(n, 0)])
	}
}

func (p *poller) dispatch(events []unix.EpollEvent) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.interval = min(16*p.interval, maxPollInterval)
	if len(p.byFD) > 0 {
		p.timer.Reset(p.interval)
	}
	for _, event := range events {
		d := p.byFD[event.Fd]
		if d == nil {
			continue
		}
		if event.Events != unix.EPOLLOUT {
			d.readable.notify()
		}
		d.writable.notify()
	}
}

// expectEvents makes the poller look soon. Fake time passes only once all goroutines have made their system calls.
func (p *poller) expectEvents() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.interval > minPollInterval {
		p.interval = minPollInterval
		p.timer.Reset(p.interval)
	}
}

func (p *poller) add(fd int) *descriptor {
	d := &descriptor{fd: fd, poller: p, released: make(chan struct{})}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.byFD[int32(fd)] = d
	event := unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLOUT | unix.EPOLLRDHUP | unix.EPOLLET, Fd: int32(fd)}
	if err := unix.EpollCtl(p.epoll, unix.EPOLL_CTL_ADD, fd, &event); err != nil {
		panic(os.NewSyscallError("epoll_ctl", err))
	}
	return d
}

// remove forgets a descriptor that is about to be closed.
func (p *poller) remove(d *descriptor) {
	p.expectEvents()
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.byFD, int32(d.fd))
}
