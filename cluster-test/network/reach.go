package network

// Reaches reports whether the switch forwards all packets between two hosts in both directions. It ignores unplugged
// links. On a nil Network (loopback) it reports true.
func (n *Network) Reaches(a, b *Host) bool {
	if n == nil {
		return true
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.loss == "" && !n.blocks[[2]*Host{a, b}] && !n.blocks[[2]*Host{b, a}]
}
