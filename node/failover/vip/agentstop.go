package vip

import (
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/task"
)

// Close releases all virtual IPs immediately and calls released. It then waits briefly for the hooks.
func (a *Agent) Close(released func()) error {
	if a == nil || a.handedOver.Load() {
		released()
		return nil
	}
	a.stopAndWait()
	endDrain := a.drainIPs(true, anyAddress)
	pending := a.releaseAll()
	endDrain()
	released()
	for end := time.Now().Add(hookShutdownTimeout); pending && time.Now().Before(end); {
		time.Sleep(handoverPollInterval)
		pending = a.releaseAll()
	}
	return a.opts.Holder.Close()
}

// releaseAll releases all virtual IPs, logs the results of hooks, and reports whether more will follow.
func (a *Agent) releaseAll() (hookPending bool) {
	states, _ := a.opts.Holder.Hold(0, InMajority) // VIPHolder.Close reports the error
	a.recordHookResults(states)
	return slices.ContainsFunc(states, func(s VIPState) bool { return s.HookPending })
}

// Handover is what an agent passes to that of the other process of an upgrade, as JSON.
type Handover map[netip.Addr]handedOverIP

type handedOverIP struct {
	Held bool       `json:"held,omitempty"` // set only with "mode=cloud", because the other addresses are found on the interface
	Hook hookStatus `json:"hook"`

	InDoubt      bool `json:"in_doubt,omitempty"`      // see cloudIP.isInDoubt
	GatewayKnown bool `json:"gateway_known,omitempty"` // see clientLink

	AcquireReason string    `json:"acquire_reason,omitempty"` // see Status
	AcquiredAt    time.Time `json:"acquired_at,omitzero"`
}

// HandOver stops the agent for a binary upgrade. It keeps renewing the virtual IPs in the background until the next
// process adopts them, limit has passed, or this process exits. The addresses then stay for the rest of their lease.
func (a *Agent) HandOver(limit time.Duration) (Handover, error) {
	if a == nil || a.handedOver.Swap(true) {
		return nil, nil
	}
	a.stopAndWait()
	state := Handover{}
	for _, ip := range a.addresses {
		saved := handedOverIP{Hook: ip.hook, GatewayKnown: ip.link.gatewayKnown, AcquireReason: ip.acquireReason, AcquiredAt: ip.acquiredAt}
		if c := ip.cloud; c != nil {
			c.upgrading = c.held && (c.assigned || c.upgrading)
			saved.Held = c.held
			saved.InDoubt = c.held && c.isInDoubt()
		}
		state[ip.Addr()] = saved
	}
	if slices.ContainsFunc(a.addresses, func(ip *address) bool { return ip.Cloud }) {
		a.opts.GossipVIPClaims(a.encodeClaims())
	}
	return state, renewUntilAdopted(a.opts.Holder, limit, a.opts.Tasks)
}

// renewUntilAdopted calls holder.HandOver in the background for at most limit, and then closes holder.
func renewUntilAdopted(holder VIPHolder, limit time.Duration, tasks *task.Supervisor) error {
	pending, err := holder.HandOver()
	go func() {
		defer tasks.Recover("virtual IP handover")
		// Errors are ignored: the address lease then expires and another node takes over the virtual IP.
		for end := time.Now().Add(limit); pending && time.Now().Before(end); {
			time.Sleep(handoverPollInterval)
			pending, _ = holder.HandOver()
		}
		_ = holder.Close()
	}()
	return err
}

func (a *Agent) stopAndWait() {
	a.stopOnce.Do(func() { close(a.stop) })
	a.wg.Wait()
	a.saveHistory(false)
}
