package node

import (
	"errors"

	"github.com/weir-lb/weir/node/line"
)

// part sends the clients of a node elsewhere, for a reboot say, or ends that. The
// process forgets it with its end.
func (c *course) part(on bool) error {
	b, ok := c.balancer.(interface{ Part(on bool) })
	switch {
	case c.drained != nil:
		return errLeaving
	case c.heir != nil && c.heir.stage > starting:
		return errUpgrading
	case !ok:
		return errors.New("the balancer cannot drain")
	case c.cluster.keptClosed() != "":
		return errors.New("the node takes no clients yet: " + c.cluster.keptClosed())
	}
	b.Part(on)
	c.cluster.setDraining(on)
	if on {
		c.notifyStandby(line.Draining, 1)
	} else {
		c.notifyStandby(line.Draining, 0)
	}
	return nil
}
