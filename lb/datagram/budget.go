package datagram

import (
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// Budget limits the total descriptors used by the flows of several listeners. Any listener may use the free ones. When
// none is free, the listener with the most flows evicts one, so a flood on one port cannot starve the others.
type Budget struct {
	Files int
	used  atomic.Int64

	mu        sync.Mutex
	listeners []*Listener
}

// NewBudget returns a budget of half the process's descriptor limit. Each flow also needs an ephemeral port, so the
// budget leaves an eighth of those free; without any the host could not even resolve names.
func NewBudget() *Budget {
	b := &Budget{Files: 1 << 20}
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil {
		b.Files = int(min(uint64(b.Files), files.Cur/2))
	}
	var low, high int
	ports, _ := os.ReadFile("/proc/sys/net/ipv4/ip_local_port_range") // on error the port range is ignored
	if _, err := fmt.Sscan(string(ports), &low, &high); err == nil {
		b.Files = min(b.Files, (high-low+1)*7/8)
	}
	return b
}

func (b *Budget) add(l *Listener) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.listeners = append(b.listeners, l)
}

func (b *Budget) remove(l *Listener) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.listeners = slices.DeleteFunc(b.listeners, func(o *Listener) bool { return o == l })
}

// largest returns the listener with the most flows; l wins a tie.
func (b *Budget) largest(l *Listener) *Listener {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, o := range b.listeners {
		if o.open.Load() > l.open.Load() {
			l = o
		}
	}
	return l
}

// count adds n, which may be negative, to the number of open flows.
func (l *Listener) count(n int64) {
	l.open.Add(n)
	l.Budget.used.Add(n)
}

// enforceBudget evicts flows until the budget is met. Only a listener's own goroutine can close its flows, so the
// budget is briefly exceeded while another listener wakes up.
func (l *Listener) enforceBudget() {
	for b := l.Budget; b.used.Load() > int64(b.Files); {
		if other := b.largest(l); other != l {
			other.wake()
			return
		}
		if !l.evictOne() {
			return
		}
	}
}
