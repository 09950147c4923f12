package node

import (
	"context"
	"sync"
)

// startCanaryReleases applies the stored canary releases and starts the controller that applies later changes. After a
// binary upgrade, the controller keeps running in the old process for its remaining clients.
func (n *Node) startCanaryReleases() {
	c := n.admin.ReleaseController()
	c.ApplyStoredReleases()
	n.runUntilShutdown("canary release controller", c.Run)
}

// runUntilShutdown calls run in a goroutine, again after each panic, and registers a stop hook that cancels it and waits for it.
func (n *Node) runUntilShutdown(name string, run func(context.Context)) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { n.tasks.Loop(ctx.Done(), name, func() { run(ctx) }) })
	n.onStop("cannot stop "+name, func() error { cancel(); running.Wait(); return nil })
}
