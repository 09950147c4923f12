package node

import (
	"errors"
	"time"

	"github.com/weir-lb/weir/lb/errorlog"
)

// Only one process can hold the exclusive resources: the data directory, the cluster membership, the control socket and
// the pid file. During an upgrade the old process releases them while it keeps serving, and reacquires them if the new
// process fails.

// releaseToNewProcess releases the exclusive resources and writes the old process's pid file.
func (n *Node) releaseToNewProcess(replicated bool) {
	n.alertOnError("telling the keeper of the successor", n.privsep.setHandedOver(true))
	if n.pidFile != "" {
		n.alertOnError("writing the pid file", n.privsep.writeOldPID(n.pidFile))
	}
	n.releaseExclusive(true, replicated)
}

// releaseExclusive releases everything but the pid file. Errors are only logged: the next owner detects any that
// matter. The process continues as a replica; see replica.Process.Demote for the arguments.
func (n *Node) releaseExclusive(standby, replicated bool) {
	n.replication().Demote(standby, replicated)
	defer n.replication().Follow()
	if n.control != nil {
		n.alertOnError("closing the control socket", n.control.StopListening())
	}
	if n.cluster != nil {
		n.alertOnError("entrusting virtual addresses to the kernel", n.cluster.vipAgent.Load().HandOver(vipHandoverTimeout))
	}
	n.alertOnError("stopping the profile server", n.closeProfile())
	n.alertOnError("leaving the other nodes", n.cluster.close())
	n.cluster.detach()
	n.alertOnError("closing the data folder", n.resources.close())
}

// vipHandoverTimeout limits how long this process renews its virtual IPs for a new process that has not adopted them.
const vipHandoverTimeout = 15 * time.Second

func (n *Node) alertOnError(what string, err error) {
	if err != nil {
		n.logger.logf(errorlog.Alert, "%s: %s", what, err)
	}
}

// reacquireTimeout bounds the wait for a failed process to release the resources. reacquireInterval is the delay
// between retries.
const (
	reacquireTimeout  = 5 * time.Second
	reacquireInterval = 50 * time.Millisecond
)

// reclaimFiles takes back the pid file and the files that the privileged process created.
func (n *Node) reclaimFiles() error {
	err := n.privsep.setHandedOver(false)
	if n.pidFile != "" {
		err = errors.Join(err, n.privsep.writePID(n.pidFile), n.privsep.removePID(oldPIDPath(n.pidFile)))
	}
	return err
}

// reacquireExclusive takes the other resources back from a failed new process and completes the rollback. If they are
// still held, it schedules a retry so that the main loop keeps handling commands.
func (c *mainLoop) reacquireExclusive() {
	err := c.rejoin()
	if err != nil && time.Now().Before(c.newProc.reacquireDeadline) {
		c.newProc.timer.Reset(reacquireInterval)
		return
	}
	if err == nil {
		c.cluster.syncBeforeTakeover() // so that the requests that wait find the other nodes
	}
	c.alertOnError("taking back the state files", c.replication().Promote())
	if err == nil {
		err = c.openControl()
	}
	if err == nil {
		c.serveControl()
	}
	c.finishRollback(errors.Join(err, c.openProfile(), c.privsep.commitConfig()))
}

// rejoin reopens the data directory and rejoins the cluster.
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
