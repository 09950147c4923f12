package node

import (
	"errors"
	"time"

	"github.com/weir-lb/weir/lb/errorlog"
)

// Some things only one process can have: the data folder, the place among the other nodes, the control socket and the pid file. A process that hands
// over gives them up while it serves, and takes them back if its successor fails.

// giveUp leaves them to a successor, which the pid file of this process stays beside.
func (n *Node) giveUp(replicated bool) {
	n.complain("telling the keeper of the successor", n.keeper.pass(true))
	if n.pidFile != "" {
		n.complain("writing the pid file", n.keeper.writeOldPID(n.pidFile))
	}
	n.vacate(true, replicated)
}

// vacate gives up all but the pid file. What fails is no reason to go back: who comes next finds out.
// The process goes on as a replica; see replica.Process.Demote for the arguments.
func (n *Node) vacate(standby, replicated bool) {
	n.replication().Demote(standby, replicated)
	defer n.replication().Follow()
	if n.control != nil {
		n.complain("closing the control socket", n.control.Leave())
	}
	if n.cluster != nil {
		n.complain("entrusting virtual addresses to the kernel", n.cluster.addresses.Load().Entrust(entrusted))
	}
	n.complain("stopping the profile server", n.closeProfile())
	n.complain("leaving the other nodes", n.cluster.close())
	n.cluster.apart()
	n.complain("closing the data folder", n.resources.close())
}

// entrusted limits how long this process renews its virtual IPs for a new process that has not adopted them.
const entrusted = 15 * time.Second

func (n *Node) complain(what string, err error) {
	if err != nil {
		n.journal.logf(errorlog.Alert, "%s: %s", what, err)
	}
}

// seatPatience bounds how long a process that has failed may still hold what it had, seatPause is the time between two tries.
const (
	seatPatience = 5 * time.Second
	seatPause    = 50 * time.Millisecond
)

// reclaim takes back the pid file, and what the keeper has made.
func (n *Node) reclaim() error {
	err := n.keeper.pass(false)
	if n.pidFile != "" {
		err = errors.Join(err, n.keeper.writePID(n.pidFile), n.keeper.removePID(oldPID(n.pidFile)))
	}
	return err
}

// takeBack takes the rest again from a successor that has failed, and goes on without one. What that one still holds is tried again later:
// orders are followed meanwhile.
func (c *course) takeBack() {
	err := c.rejoin()
	if err != nil && time.Now().Before(c.heir.over) {
		c.heir.limit.Reset(seatPause)
		return
	}
	if err == nil {
		c.cluster.knock() // so that the requests that wait find the other nodes
	}
	c.complain("taking back the state files", c.replication().Promote())
	if err == nil {
		err = c.openControl()
	}
	if err == nil {
		c.serveControl()
	}
	c.goOn(errors.Join(err, c.openProfile(), c.keeper.keep()))
}

// rejoin opens the data folder again, and takes part in the cluster.
func (n *Node) rejoin() error {
	if err := n.resources.reopen(); err != nil {
		return err
	}
	if n.cluster == nil {
		return nil
	}
	if err := n.cluster.reopen(n.clusterOptions(), n.cfg); err != nil {
		return errors.Join(err, n.resources.close())
	}
	return nil
}
