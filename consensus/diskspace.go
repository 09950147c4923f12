package consensus

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/durable"
)

// Thresholds of free disk space, in bytes.
const (
	minFreeDiskToLead  = 64 << 20 // with less free space, a leader steps down unless all other voters are low too
	minFreeDiskToStart = 32 << 20 // with less free space, Raft does not start
	minFreeDiskToWrite = 16 << 20 // with less free space, Raft stops writing
)

// lowDiskHeartbeatMultiplier applies to a node that is low on disk space. A follower's election timeout is then this
// many heartbeat timeouts, and a leader polls the other nodes' free space at that interval.
const lowDiskHeartbeatMultiplier = 5

// lowDiskSpaceState is the state of a leader that is low on disk space.
type lowDiskSpaceState struct {
	lastPoll      time.Time // when the leader last polled the other nodes for free space
	warningLogged bool      // the warning that no voter has enough space was logged
}

// noSpaceError returns the error for a disk with less than the needed free space.
func (o *Options) noSpaceError(free, needed uint64) error {
	return fmt.Errorf("%w: %d MiB free in %s, at least %d MiB required; free up disk space", errLowSpace, free>>20, o.Dir, needed>>20)
}

// checkDisk returns an error unless Raft can start writing to the data directory.
func (o *Options) checkDisk() error {
	if free, err := o.freeSpace(o.Dir); err == nil && free < minFreeDiskToStart {
		return o.noSpaceError(free, minFreeDiskToStart)
	}
	if err := o.makeDirs(); err != nil {
		return err
	}
	return durable.CheckWritable(o.Host, o.raftDir()) // hashicorp/raft would fail with an error that cannot be classified
}

// checkDiskSpace transfers leadership when disk space is low and another voter has enough, and stops Raft before the
// disk is full. It reports whether this node has enough space to lead.
func (c *Consensus) checkDiskSpace(ctx context.Context, i *raftInstance) (canLead bool) {
	if c.opts.Dir == "" {
		return true
	}
	free, err := c.opts.freeSpace(c.opts.Dir)
	low := err == nil && free < minFreeDiskToLead // on error, let the store detect the problem
	c.lowOnDiskSpace.Store(low)
	switch {
	case !low:
		c.lowDiskSpace = lowDiskSpaceState{}
		return true
	case free < minFreeDiskToWrite:
		i.fail(c.opts.noSpaceError(free, minFreeDiskToWrite))
	case i.isLeader():
		c.transferLeadershipOnLowDisk(ctx, i, free)
	}
	return false
}

// DiskSpaceWarning returns a warning if Raft is running but the disk is nearly full, or "". It does not access the disk.
func (c *Consensus) DiskSpaceWarning() string {
	if e, _ := c.engine(); e == nil || !c.lowOnDiskSpace.Load() {
		return ""
	}
	return fmt.Sprintf("less than %d MiB free in %s; Raft stops below %d MiB", minFreeDiskToLead>>20, c.opts.Dir, minFreeDiskToWrite>>20)
}

// transferLeadershipOnLowDisk transfers leadership to a voter that reports enough disk space. If there is none, this node stays
// the leader.
func (c *Consensus) transferLeadershipOnLowDisk(ctx context.Context, i *raftInstance, free uint64) {
	if time.Since(c.lowDiskSpace.lastPoll) < lowDiskHeartbeatMultiplier*c.opts.Timeouts.Heartbeat {
		return
	}
	c.lowDiskSpace.lastPoll = time.Now()
	hellos := c.collectVoterHellos(ctx)
	voters := slices.DeleteFunc(i.otherVoters(), func(s raftServer) bool {
		return !slices.ContainsFunc(hellos, func(h helloMessage) bool { return h.ID == s.id && h.HasSpace })
	})
	if len(voters) > 0 {
		_ = i.transferTo(voters) // a failed transfer is retried at the next poll
		return
	}
	if c.lowDiskSpace.warningLogged {
		return
	}
	c.lowDiskSpace.warningLogged = true
	problem := fmt.Sprintf("low disk space: %d MiB free in %s", free>>20, c.opts.Dir)
	if !c.opts.isStandalone() {
		problem = fmt.Sprintf("cluster: low disk space on the leader: %d MiB free in %s, and no other voter has the %d MiB needed to take over",
			free>>20, c.opts.Dir, minFreeDiskToLead>>20)
	}
	c.opts.Log.Warn(fmt.Sprintf("%s; free up disk space, or changes will be rejected below %d MiB", problem, minFreeDiskToWrite>>20))
}

// hasDiskSpaceToLead reports whether this node has enough disk space to be the leader.
func (c *Consensus) hasDiskSpaceToLead() bool {
	if c.opts.Dir == "" {
		return true
	}
	free, err := c.opts.freeSpace(c.opts.Dir)
	return err == nil && free >= minFreeDiskToLead
}
