package node

import (
	"errors"

	"github.com/weir-lb/weir/node/line"
)

// setNodeDrain starts or stops directing clients to other nodes, for example before a reboot. The setting is not
// persisted.
func (c *mainLoop) setNodeDrain(on bool) error {
	b, ok := c.balancer.(interface{ SetDraining(on bool) })
	switch {
	case c.drained != nil:
		return errShuttingDown
	case c.newProc != nil && c.newProc.stage > stageStarting:
		return errUpgrading
	case !ok:
		return errors.New("the balancer cannot drain")
	case c.cluster.portsClosedReason() != "":
		return errors.New("the node takes no clients yet: " + c.cluster.portsClosedReason())
	}
	b.SetDraining(on)
	c.cluster.setDraining(on)
	if on {
		c.notifyStandby(line.Draining, 1)
	} else {
		c.notifyStandby(line.Draining, 0)
	}
	return nil
}
