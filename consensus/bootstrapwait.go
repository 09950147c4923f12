package consensus

import (
	"fmt"
	"slices"
	"time"
)

// bootstrapWarnDelay is how long a node waits for the others before it logs a warning. Nodes that start together find
// each other sooner.
const bootstrapWarnDelay = 5 * time.Second

// bootstrapWaitReason describes what prevents bootstrap, given the other nodes' hellos. It returns "" if nothing does.
func bootstrapWaitReason(self hello, others []hello) string {
	others = slices.DeleteFunc(slices.Clone(others), func(h hello) bool { return h.Cluster != self.Cluster || h.ID == self.ID })
	if slices.ContainsFunc(others, func(h hello) bool { return h.Formed }) {
		return "" // this node will join that cluster, or log why it cannot
	}
	if a, b, duplicate := findDuplicateName(append([]hello{self}, others...)); duplicate {
		return fmt.Sprintf(`no cluster is formed: the nodes at %s and %s are both named %q; give each a name of its own, by "node" in its "cluster" block, and start it again`, a.Addr, b.Addr, a.Name)
	}
	others = slices.CompactFunc(others, func(a, b hello) bool { return a.ID == b.ID })
	present := 1
	for _, h := range others {
		switch {
		case h.Expect == self.Expect:
			present++
		case self.Expect > 0 && h.Expect > 0:
			return fmt.Sprintf(`no cluster is formed: here "expect" is %d, on the node at %s it is %d; it has to be the same on all nodes that form one`, self.Expect, h.Addr, h.Expect)
		}
	}
	switch {
	case self.Expect < 1 && present <= len(others): // the others will bootstrap, and this node will join
		return fmt.Sprintf(`no cluster is formed yet: nodes that have "expect" do it, of which %d wait`, len(others)+1-present)
	case self.Expect < 1 && len(others) == 0:
		return `no cluster is found to join, and this node forms none: its "cluster" block has no "expect"`
	case self.Expect < 1:
		return fmt.Sprintf(`no cluster is formed: none of the %d nodes that are there has "expect" in its "cluster" block; write there how many nodes form it, "expect %d;", and start them again`, present, present)
	case len(others) == 0 && self.Expect > 1:
		return fmt.Sprintf(`no cluster is formed yet: 1 of %d nodes is there, this one, and "join" leads to no other that answers`, self.Expect)
	case present < self.Expect:
		return fmt.Sprintf("no cluster is formed yet: %d of %d nodes are there, waiting for %d more", present, self.Expect, self.Expect-present)
	}
	return ""
}

// setWaitReason records what bootstrap is waiting for, and logs it after bootstrapWarnDelay.
func (c *Consensus) setWaitReason(reason string) {
	f := &c.bootstrap
	now := time.Now()
	f.mu.Lock()
	if f.waitStart.IsZero() {
		f.waitStart = now
	}
	shouldLog := reason != "" && reason != f.loggedReason && now.Sub(f.waitStart) >= bootstrapWarnDelay
	f.waitReason = reason
	if shouldLog {
		f.loggedReason = reason
	}
	f.mu.Unlock()
	if shouldLog {
		c.o.Log.Warn("cluster: " + reason)
	}
}

// waitReason returns what bootstrap is waiting for, or "".
func (c *Consensus) waitReason() string {
	if c.isBootstrapped() {
		return ""
	}
	c.bootstrap.mu.Lock()
	defer c.bootstrap.mu.Unlock()
	return c.bootstrap.waitReason
}
