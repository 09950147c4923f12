package lb

import "os"

// This file coordinates the old and the new process during a binary upgrade. They share the listening sockets, where
// clients queue while neither accepts.

// Inherit adopts listening sockets by file descriptor. Call it before the first configuration starts; see
// listen.Set.Import.
func (b *Balancer) Inherit(fds []int, activated bool) error { return b.sockets.Import(fds, activated) }

// BeginTakeover leaves accepting on the inherited sockets to the old process until Listen.
func (b *Balancer) BeginTakeover() {
	b.SetReadiness(Starting)
	b.sockets.BeginTakeover()
}

// Sockets returns the listening sockets for a new process. Those from socket activation are returned separately.
func (b *Balancer) Sockets() (own, activated []*os.File, err error) { return b.sockets.Export() }

// Pause stops accepting and leaves new connections queued for a new process or for Resume. Connected clients are still
// served.
func (b *Balancer) Pause() error {
	b.paused.Store(true)
	b.front.Clients().SetKeepIdleOnDrain(true)
	b.caches.PauseEviction(true)
	return b.sockets.Stop()
}

// Resume undoes Pause after the new process has failed.
func (b *Balancer) Resume() {
	b.paused.Store(false)
	b.front.Clients().SetKeepIdleOnDrain(false)
	b.caches.PauseEviction(false)
	b.sockets.Reclaim()
	b.sockets.Resume()
}

// OwnSocketFiles makes this balancer responsible for removing its Unix socket files, once the old process has exited or
// is about to.
func (b *Balancer) OwnSocketFiles() { b.sockets.Reclaim() }
