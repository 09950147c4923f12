package vip

import (
	"errors"
	"time"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/failover/netif"
)

// Retain renews the virtual IPs that the failed process of an upgrade has left on the machine, until an agent adopts them or limit has
// passed. Rejoining the cluster can take longer than their leases last. Retain does not wait for that, and closes holder afterwards.
func Retain(holder VIPHolder, limit time.Duration, tasks *task.Supervisor) error {
	states, err := holder.Hold(0, InMajority)
	if left := leftVIPs(states); left != 0 {
		_, err = holder.Hold(left, InMajority)
	}
	return errors.Join(err, renewUntilAdopted(holder, limit, tasks))
}

// AwaitRollback gives the old process of an upgrade the rest of their leases to retain the virtual IPs of a new one that has died.
// Close then releases only the others.
func (m *VIPManager) AwaitRollback() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hooks.killRunning()
	for i := range m.localStates {
		h := &m.localStates[i]
		if !h.isHeld() {
			continue
		}
		// More than half of a lease is left after this only if another process has renewed it.
		time.Sleep(time.Until(h.renewedAt.Add(vipLeaseDuration/2 + handoverPollInterval)))
		for {
			isExpired := time.Since(h.renewedAt) > vipLeaseDuration
			if present, _ := m.kernel.Addresses(); present[m.vips[i].Addr()] == netif.AddedByWeir {
				*h = localVIPState{}
				break
			}
			if isExpired {
				break
			}
			time.Sleep(handoverPollInterval)
		}
	}
}
