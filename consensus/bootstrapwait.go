package consensus

import (
	"fmt"
	"slices"
	"time"
)

// bootstrapWarnDelay is how long a node waits for the other initial members before it logs a warning. Nodes that start
// together find each other sooner.
const bootstrapWarnDelay = 5 * time.Second

// bootstrapWaitReason describes what prevents bootstrap, given the other nodes' hellos. It returns "" if nothing does.
func bootstrapWaitReason(self helloMessage, others []helloMessage) string {
	others = slices.DeleteFunc(slices.Clone(others), func(h helloMessage) bool { return h.Cluster != self.Cluster || h.ID == self.ID })
	if slices.ContainsFunc(others, func(h helloMessage) bool { return h.Formed }) {
		return "" // another node already belongs to a cluster; this node will join it or log why it cannot
	}
	if a, b, duplicate := findDuplicateName(append([]helloMessage{self}, others...)); duplicate {
		return fmt.Sprintf(`cluster not formed: the nodes at %s and %s are both named %q; `+
			`set a unique "node" name in each "cluster" block and restart them`, a.Addr, b.Addr, a.Name)
	}
	others = slices.CompactFunc(others, func(a, b helloMessage) bool { return a.ID == b.ID })
	present := 1
	for _, h := range others {
		switch {
		case h.Expect == self.Expect:
			present++
		case self.Expect > 0 && h.Expect > 0:
			return fmt.Sprintf(
				`cluster not formed: "expect" is %d on this node, but the node at %s has %d; set the same value on all initial nodes`,
				self.Expect, h.Addr, h.Expect)
		}
	}
	switch {
	case self.Expect < 1 && present <= len(others):
		// This node lacks "expect" (the initial cluster size) but others have it, so wait for them to bootstrap the cluster.
		return fmt.Sprintf(`cluster not formed: waiting for the nodes that set "expect" to bootstrap it (%d found so far)`, len(others)+1-present)
	case self.Expect < 1 && len(others) == 0:
		return `cluster not formed: found no cluster to join, and this node cannot bootstrap one without "expect" in its "cluster" block; ` +
			`if it has lost its data, run "weir cluster remove" on a member and then "weir cluster join" here`
	case self.Expect < 1:
		return fmt.Sprintf(
			`cluster not formed: none of the %d nodes found sets "expect"; add "expect %d;" to their "cluster" blocks and restart them`,
			present, present)
	case len(others) == 0 && self.Expect > 1:
		return fmt.Sprintf(`cluster not formed: found 1 of %d nodes (this one); no other node responds at the "join" addresses`, self.Expect)
	case present < self.Expect:
		return fmt.Sprintf("cluster not formed: found %d of %d nodes, waiting for %d more", present, self.Expect, self.Expect-present)
	}
	return ""
}

// setBootstrapWaitReason records what bootstrap is waiting for, and logs it after bootstrapWarnDelay.
func (c *Consensus) setBootstrapWaitReason(reason string) {
	f := &c.bootstrap
	now := time.Now()
	f.mu.Lock()
	if f.waitStart.IsZero() {
		f.waitStart = now
	}
	shouldLog := reason != "" && reason != f.loggedWaitReason && now.Sub(f.waitStart) >= bootstrapWarnDelay
	f.waitReason = reason
	if shouldLog {
		f.loggedWaitReason = reason
	}
	f.mu.Unlock()
	if shouldLog {
		c.opts.Log.Warn("cluster: " + reason)
	}
}

// currentBootstrapWaitReason returns what bootstrap is waiting for, or "".
func (c *Consensus) currentBootstrapWaitReason() string {
	if c.isBootstrapped() {
		return ""
	}
	c.bootstrap.mu.Lock()
	defer c.bootstrap.mu.Unlock()
	return c.bootstrap.waitReason
}
