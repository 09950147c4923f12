package network

// Reaches reports whether the switch passes all packets between two hosts, in both directions. It does not know of
// pulled cables. Without a network, on loopback, it reports true.
func (n *Network) Reaches(a, b *Host) bool {
	if n == nil {
		return true
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.loss == "" && !n.blocks[[2]*Host{a, b}] && !n.blocks[[2]*Host{b, a}]
}
