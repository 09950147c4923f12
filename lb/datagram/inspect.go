package datagram

import "net/netip"

// EachFlow calls visit with the addresses of each flow that accepts datagrams. It must not be called from a callback of the Listener.
func (l *Listener) EachFlow(visit func(local, remote netip.AddrPort)) {
	result := make(chan []clientKey, 1)
	l.mu.Lock()
	l.flowQueries = append(l.flowQueries, result)
	l.mu.Unlock()
	l.wake()
	select {
	case keys := <-result:
		for _, key := range keys {
			visit(key.localAddr(l.boundAddr), key.remote.address())
		}
	case <-l.done:
	}
}

// answerFlowQueries runs on the serve goroutine.
func (l *Listener) answerFlowQueries() {
	l.mu.Lock()
	queries := l.flowQueries
	l.flowQueries = nil
	l.mu.Unlock()
	for _, result := range queries {
		keys := make([]clientKey, 0, len(l.flowsByClient))
		for key := range l.flowsByClient {
			keys = append(keys, key)
		}
		result <- keys
	}
}
