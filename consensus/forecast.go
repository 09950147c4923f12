package consensus

import (
	"sync"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

// forecastMemory is how long a size from another node shows that new nodes are waiting. Nodes call each other more often than that.
const forecastMemory = 10 * time.Second

// sizeForecast holds the size that the cluster will have once the new nodes that are waiting have been admitted. The nodes in their "join"
// see them, and add the size to their responses. The zero value is ready to use.
type sizeForecast struct {
	mu         sync.Mutex
	size       int
	reportedAt time.Time
}

// record records another node's observedSize. A node that sees few of the new nodes does not lower the forecast.
func (f *sizeForecast) record(size int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if size >= f.size || time.Since(f.reportedAt) > forecastMemory {
		f.size = size
		f.reportedAt = time.Now()
	}
}

func (f *sizeForecast) get() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.reportedAt) > forecastMemory {
		return 0
	}
	return f.size
}

// observedSize returns the number of members plus the new nodes that are connected to this one, or 0 if there are no such nodes.
func (c *Consensus) observedSize() int {
	callers := c.opts.NumNewCallers()
	if callers == 0 {
		return 0
	}
	return c.State().MemberCount() + callers
}

// NumJoining returns about how many nodes the leader has yet to add to Raft, as far as this node knows.
func (c *Consensus) NumJoining() int {
	s := c.State()
	joining := max(0, max(c.observedSize(), c.forecast.get())-s.MemberCount())
	e, _ := c.engine()
	i, isRunning := e.(*raftInstance)
	if !isRunning {
		return joining
	}
	admitted := 0 // to the node table; after a forced recovery, Raft does not take those that have not rejoined
	s.EachNode(func(_ state.NodeID, n state.Node) {
		if !n.Removed && n.Epoch == s.Cluster().Epoch {
			admitted++
		}
	})
	return joining + max(0, admitted-i.numServers())
}
