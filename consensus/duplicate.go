package consensus

import (
	"context"
	"fmt"
)

// Two nodes that run on copies of one data directory share an ID and could vote twice. The one at the address in the
// node table keeps running.

// recordDuplicate records that the node at addr uses this node's ID.
func (c *Consensus) recordDuplicate(addr string, h *hello) {
	n, _ := c.State().Node(c.o.ID)
	if h.Run != c.o.Run && n.Addr != c.o.Addr && (addr == n.Addr || !h.Aside) {
		c.duplicateAddr.Store(&addr)
	}
}

func copiedDataError(addr string) error {
	return fmt.Errorf("%w of that of the node at %s, which runs", errCopied, addr)
}

// rejectDuplicate rejects a join from a new address while the same node still responds at its old one. Otherwise it
// returns nil.
func (c *Consensus) rejectDuplicate(ctx context.Context, j *JoinNode) *Result {
	n, known := c.State().Node(j.ID)
	if !known || n.Removed || n.Addr == j.Addr {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.o.Timeouts.Heartbeat)
	defer cancel()
	run := c.o.Run
	if j.ID != c.o.ID {
		r, err := c.call(ctx, n.Addr, rpcRequest{Kind: rpcHello})
		if err != nil || r.Hello == nil || r.Hello.ID != j.ID {
			return nil
		}
		run = r.Hello.Run
	}
	if run != n.Run || run == j.Run {
		return nil
	}
	return &Result{Code: Copied, Reason: n.Addr}
}
