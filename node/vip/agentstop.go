package vip

import (
	"net/netip"
	"slices"
	"time"
)

// Close releases all virtual IPs immediately and calls released. It then waits briefly for the hooks.
func (a *Agent) Close(released func()) error {
	if a == nil || a.handedOver.Load() {
		released()
		return nil
	}
	a.stopAndWait()
	endDrain := a.drainIPs(true, func(int) bool { return true })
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
}

// HandOver stops the agent for a binary upgrade. It keeps renewing the virtual IPs in the background until the next
// process adopts them, limit has passed, or this process exits. The addresses then stay for the rest of their lease.
func (a *Agent) HandOver(limit time.Duration) (Handover, error) {
	if a == nil || a.handedOver.Swap(true) {
		return nil, nil
	}
	a.stopAndWait()
	state := Handover{}
	for i, v := range a.opts.VirtualIPs {
		ip := handedOverIP{Hook: a.hooks[i]}
		if c := a.cloudIPs[i]; c != nil {
			c.upgrading = c.held && (c.assigned || c.upgrading)
			ip.Held = c.held
		}
		state[v.Addr()] = ip
	}
	if len(a.cloudIPs) > 0 {
		a.opts.GossipVIPClaims(a.encodeClaims())
	}
	pending, err := a.opts.Holder.HandOver()
	go func() {
		defer a.opts.Tasks.Recover("virtual IP handover")
		// Errors are ignored: the address lease then expires and another node takes over the virtual IP.
		for end := time.Now().Add(limit); pending && time.Now().Before(end); {
			time.Sleep(handoverPollInterval)
			pending, _ = a.opts.Holder.HandOver()
		}
		_ = a.opts.Holder.Close()
	}()
	return state, err
}

func (a *Agent) stopAndWait() {
	a.stopOnce.Do(func() { close(a.stop) })
	a.wg.Wait()
}
