package consensus

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"
)

// Thresholds of free disk space, in bytes.
const (
	minSpaceToLead  = 64 << 20 // below this, lead only if all other voters are low too
	minSpaceToStart = 32 << 20 // below this, do not start Raft
	minSpaceToWrite = 16 << 20 // below this, stop writing
)

// lowSpaceFactor multiplies the heartbeat timeout on a node that is low on disk space. The result is a leader's
// interval for polling other nodes, and a follower's election timeout.
const lowSpaceFactor = 5

// lowSpaceState is the state of a leader that is low on disk space.
type lowSpaceState struct {
	lastPoll time.Time // when it last polled the others for free space
	warned   bool      // it has logged that none has enough
}

// noSpaceError returns the error for a disk with less than the needed free space.
func (o *Options) noSpaceError(free, needed uint64) error {
	return fmt.Errorf("%w: %d MiB are left for %s, and %d MiB are needed; make room there", errLowSpace, free>>20, o.Dir, needed>>20)
}

// checkDiskSpace transfers leadership when disk space is low and another voter has enough, and stops Raft before the
// disk is full. It reports whether this node has enough space to lead.
func (c *Consensus) checkDiskSpace(ctx context.Context, i *instance) (canLead bool) {
	if c.o.Dir == "" {
		return true
	}
	free, err := c.o.freeSpace(c.o.Dir)
	switch {
	case err != nil || free >= minSpaceToLead: // on error, let the store detect the problem
		c.lowSpace = lowSpaceState{}
		return true
	case free < minSpaceToWrite:
		i.fail(c.o.noSpaceError(free, minSpaceToWrite))
	case i.isLeader():
		c.transferForSpace(ctx, i, free)
	}
	return false
}

// transferForSpace transfers leadership to a voter that reports enough disk space. If there is none, this node stays
// the leader.
func (c *Consensus) transferForSpace(ctx context.Context, i *instance, free uint64) {
	if time.Since(c.lowSpace.lastPoll) < lowSpaceFactor*c.o.Timeouts.Heartbeat {
		return
	}
	c.lowSpace.lastPoll = time.Now()
	var voters []server
	for _, h := range c.collectHellos(ctx) {
		for _, s := range i.servers() {
			if h.Room && s.voter && s.id == h.ID {
				voters = append(voters, s)
			}
		}
	}
	if len(voters) > 0 {
		_ = i.transferTo(voters) // on failure, retried soon
		return
	}
	if !c.lowSpace.warned && c.o.Stream != nil {
		c.lowSpace.warned = true
		c.o.Log.Warn(fmt.Sprintf("cluster: this node stays the leader although only %d MiB are left for %s: no other voter has more than %d MiB. Below %d MiB it takes no more changes; make room", free>>20, c.o.Dir, minSpaceToLead>>20, minSpaceToWrite>>20))
	}
}

// hasSpaceToLead reports whether this node has enough disk space to be the leader.
func (c *Consensus) hasSpaceToLead() bool {
	if c.o.Dir == "" {
		return true
	}
	free, err := c.o.freeSpace(c.o.Dir)
	return err == nil && free >= minSpaceToLead
}

// freeSpace returns the available space on the file system of dir, in bytes.
func freeSpace(dir string) (uint64, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return 0, fmt.Errorf("free space of %s: %w", dir, err)
	}
	return s.Bavail * uint64(s.Bsize), nil
}

// checkWritable creates and removes a file in dir. Otherwise hashicorp/raft would fail first, with an error that cannot
// be classified. Querying the file system is not enough: one that has turned read-only may still be reported as
// writable.
func checkWritable(dir string) error {
	f, err := os.CreateTemp(dir, "try.*.tmp")
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}
