package datagram

import (
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// Budget is how many descriptors the flows of several listeners may have together. Any listener may use what is free. When none
// is, the listener with the most flows ends one, so a flood of one port cannot starve the others.
type Budget struct {
	Files int
	used  atomic.Int64

	mu        sync.Mutex
	listeners []*Listener
}

// NewBudget is half of the descriptors that the process may have. Each flow takes a port, too, of which the machine keeps an
// eighth: without any it could not even look up a name.
func NewBudget() *Budget {
	b := &Budget{Files: 1 << 20}
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil {
		b.Files = int(min(uint64(b.Files), files.Cur/2))
	}
	var low, high int
	ports, _ := os.ReadFile("/proc/sys/net/ipv4/ip_local_port_range") // else nothing is known of them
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

// count records that n flows have begun, or ended if n is negative.
func (l *Listener) count(n int64) {
	l.open.Add(n)
	l.Budget.used.Add(n)
}

// shed brings the flows back within the budget. Only a listener's own goroutine can end its flows, so the budget is exceeded for a
// moment when that has to be woken.
func (l *Listener) shed() {
	for b := l.Budget; b.used.Load() > int64(b.Files); {
		if other := b.largest(l); other != l {
			other.wake()
			return
		}
		if !l.makeRoom() {
			return
		}
	}
}
