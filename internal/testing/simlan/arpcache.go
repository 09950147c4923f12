package simlan

import (
	"maps"
	"net/netip"
	"slices"
	"time"
)

// arpLifetime is how long a client keeps an entry that nothing confirms. It is Linux's default base_reachable_time.
const arpLifetime = 30 * time.Second

type arpKey struct{ client, vip netip.Addr }

type arpEntry struct {
	mac     string
	expires time.Time
}

// Resolve returns the machine to which a client sends its packets for vip, or the zero Addr if it finds none. ok reports whether that
// machine responds: it answers ARP for the address, and frames pass both ways.
//
// The client stays with a machine until it receives an announcement, or has had no response for 30 seconds. Clients outside the
// machines' networks share the ARP cache of the gateway.
func (l *LAN) Resolve(client, vip netip.Addr) (machine netip.Addr, ok bool) {
	client = l.neighborFor(client)
	if !client.IsValid() {
		return netip.Addr{}, false
	}
	mac, ok := l.useARPEntry(arpKey{client: client, vip: vip}, l.responders(client, vip))
	for _, n := range l.attached() {
		if n.MAC() == mac {
			return n.own.Addr(), ok
		}
	}
	return netip.Addr{}, false
}

// neighborFor returns the host that puts a client's packets on the LAN.
func (l *LAN) neighborFor(client netip.Addr) netip.Addr {
	if slices.ContainsFunc(l.attached(), func(n *NIC) bool { return n.own.Contains(client) }) {
		return client
	}
	return l.gateway
}

// useARPEntry returns the MAC address that a client sends to, or "", and whether it is among the responders.
func (l *LAN) useARPEntry(key arpKey, responders []string) (mac string, responds bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch entry := l.arpCaches[key]; {
	case slices.Contains(responders, entry.mac): // Linux verifies even an expired entry by unicast first
		mac = entry.mac
	case time.Now().Before(entry.expires):
		return entry.mac, false
	case len(responders) == 0:
		delete(l.arpCaches, key)
		return "", false
	default:
		mac = responders[0]
	}
	l.arpCaches[key] = arpEntry{mac: mac, expires: time.Now().Add(arpLifetime)}
	return mac, true
}

// updateARPCaches applies an announcement to the clients that receive it. As in Linux, it creates no entry.
func (l *LAN) updateARPCaches(sender, vip netip.Addr, mac string) {
	l.mu.Lock()
	keys := slices.Collect(maps.Keys(l.arpCaches))
	l.mu.Unlock()
	keys = slices.DeleteFunc(keys, func(key arpKey) bool { return key.vip != vip || !l.passes(sender, key.client) })

	l.mu.Lock()
	defer l.mu.Unlock()
	for _, key := range keys {
		l.arpCaches[key] = arpEntry{mac: mac, expires: time.Now().Add(arpLifetime)}
	}
}
