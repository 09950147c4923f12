package vip

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/internal/tick"
)

// Every process of a node renews the loopback addresses, and none removes them. They therefore outlast an upgrade for as long as
// any process has clients, and expire after the last one has exited or crashed.
const (
	loopbackLease         = 15 * time.Second
	loopbackRenewInterval = 2 * time.Second
	// loopbackTrustPeriod is how long an address counts as present after its renewal. It leaves time to move the traffic.
	loopbackTrustPeriod = 10 * time.Second
	// firstRenewalAttempts keeps one slow response from making the new process of an upgrade withdraw its routes.
	firstRenewalAttempts = 4
)

// LoopbackRenewer adds addresses to the loopback interface or extends their leases. It returns for each why that has failed, or "".
// It calls LoopbackManager.Renew, or forwards to that in the privileged process.
type LoopbackRenewer func() (problems []string, err error)

// Loopback keeps addresses on the loopback interface; see config.Config.LoopbackAddrs. It is safe for concurrent use.
type Loopback struct {
	addrs []netip.Addr
	renew LoopbackRenewer
	stop  func()

	mu     sync.Mutex
	leases map[netip.Addr]loopbackLeaseState
}

type loopbackLeaseState struct {
	renewedAt time.Time
	problem   string // why the last renewal has failed, or ""
}

// StartLoopback adds the addresses, and renews them until Close is called.
func StartLoopback(addrs []netip.Addr, renew LoopbackRenewer, tasks *task.Supervisor) *Loopback {
	l := &Loopback{addrs: addrs, renew: renew, leases: map[netip.Addr]loopbackLeaseState{}}
	for range firstRenewalAttempts {
		if l.renewAll() {
			break
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		tasks.Loop(ctx.Done(), "loopback addresses", func() {
			for tick.Sleep(ctx, loopbackRenewInterval) {
				l.renewAll()
			}
		})
	})
	l.stop = func() {
		cancel()
		running.Wait()
	}
	return l
}

// renewAll renews the addresses, and reports whether the LoopbackRenewer has responded.
func (l *Loopback) renewAll() (responded bool) {
	began := time.Now()
	problems, err := l.renew()
	if err == nil && len(problems) != len(l.addrs) {
		err = errors.New("the privileged process has other addresses")
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, a := range l.addrs {
		switch {
		case err != nil: // the address stays until its lease expires
			l.leases[a] = loopbackLeaseState{renewedAt: l.leases[a].renewedAt, problem: err.Error()}
		case problems[i] != "":
			l.leases[a] = loopbackLeaseState{problem: problems[i]}
		default:
			l.leases[a] = loopbackLeaseState{renewedAt: began}
		}
	}
	return err == nil
}

// Problem returns why an address is not on the interface or is about to expire, or "".
func (l *Loopback) Problem(a netip.Addr) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch lease := l.leases[a]; {
	case time.Since(lease.renewedAt) < loopbackTrustPeriod:
		return ""
	case lease.problem == "":
		return fmt.Sprintf("the lease of %s on the loopback interface was not renewed in time", a)
	default:
		return fmt.Sprintf("cannot add %s to the loopback interface: %s", a, lease.problem)
	}
}

// Close stops renewing the addresses.
func (l *Loopback) Close() error {
	l.stop()
	return nil
}
