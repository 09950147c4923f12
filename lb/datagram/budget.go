package datagram

import (
	"fmt"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// Budget is how many descriptors the flows of several listeners may have, in equal parts: a flood of one port leaves the others theirs.
type Budget struct {
	Files     int
	listeners atomic.Int32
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

// part is that of one listener.
func (b *Budget) part() int { return b.Files / int(b.listeners.Load()) }
