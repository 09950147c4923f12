package consensus

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/weir-lb/weir/internal/durable"
)

// The last known good state is saved after lastGoodInterval without changes, or after lastGoodMaxTicks intervals if
// changes keep coming. Saves are batched because rewriting the file delays the Raft log, which is on the same disk.
const (
	lastGoodInterval = time.Second
	lastGoodMaxTicks = 10
)

// loadLastGood loads the last known good state, so that the node can serve it before it finds a leader. A corrupt file
// is quarantined, since it is only a cache. A file from a newer version is left in place and prevents Raft from
// starting, because the state contains data that this version does not know.
func (c *Consensus) loadLastGood() error {
	for _, dir := range []string{c.o.raftDir(), filepath.Dir(filepath.Join(c.o.Dir, lastGoodFile))} {
		if err := durable.MkdirAll(dir, 0o700); err != nil {
			return fmt.Errorf("consensus: %w", err)
		}
	}
	if err := c.applied.history.load(c.o.Dir); err != nil {
		c.o.Log.Warn(err.Error())
	}
	path := filepath.Join(c.o.Dir, lastGoodFile)
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("consensus: %w", err)
	}
	defer f.Close()
	s, err := ReadSnapshot(bufio.NewReader(f))
	switch {
	case err == nil:
		c.applied.update(s)
		return nil
	case errors.Is(err, ErrNewer):
		c.versionErr = fmt.Errorf("%s: %w", path, err)
		return nil
	}
	to, moveErr := c.o.quarantine(path)
	if moveErr != nil {
		return fmt.Errorf("consensus: %s: %w", path, errors.Join(err, moveErr))
	}
	c.o.Log.Warn(fmt.Sprintf("%s: %v; it was moved to %s", path, err, to))
	return nil
}

// publishLoop passes new states to Options.OnState.
func (c *Consensus) publishLoop() {
	for {
		select {
		case <-c.applied.pending:
			c.applied.publish(c.o.OnState)
		case <-c.ctx.Done():
			return
		}
	}
}

// saveLastGoodLoop saves the last known good state after changes. It runs in its own goroutine so that a hanging disk
// cannot block publishLoop.
func (c *Consensus) saveLastGoodLoop() {
	written, failing := c.State(), false
	save := func() {
		s := c.State()
		if s == written {
			return
		}
		err := c.saveLastGood(s)
		e, _ := c.engine()
		switch {
		case err == nil:
			written, failing = s, false
		case e != nil && !failing: // if Raft is stopped, the disk error has been logged already
			failing = true
			c.o.Log.Warn(fmt.Sprintf("cluster: the agreed state cannot be saved: %v", err))
		}
	}
	tick := time.NewTicker(lastGoodInterval)
	defer tick.Stop()
	seen, ticks := written, 0
	for {
		select {
		case <-tick.C:
			ticks++
			if s := c.State(); s != seen && ticks < lastGoodMaxTicks || ticks < lastGoodMinTicks(written, s) {
				seen = s
				continue
			}
			save()
			ticks = 0
		case <-c.ctx.Done():
			save()
			return
		}
	}
}

// lastGoodMinTicks returns the minimum number of intervals between two saves. Keyval changes are frequent and the whole
// file is rewritten, so the delay grows with the number of entries: about half a minute for a million. The log has the
// changes in the meantime.
func lastGoodMinTicks(written, s *State) int {
	if !s.upstreams.Same(written.upstreams) || !s.nodes.Same(written.nodes) || !s.answers.Same(written.answers) {
		return 0
	}
	return len(s.keyvals) / 256
}

// saveLastGood atomically replaces the last known good state on disk.
func (c *Consensus) saveLastGood(s *State) error {
	path := filepath.Join(c.o.Dir, lastGoodFile)
	f, err := os.OpenFile(path+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	// Omit the request results. Retries are never deduplicated against this file, and the results would make up most of
	// it.
	trimmed := *s
	trimmed.results = resultCache{}
	w := bufio.NewWriter(f)
	if err = trimmed.WriteSnapshot(w); err == nil {
		err = w.Flush()
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err = durable.Rename(path+".tmp", path); err == nil {
		err = c.applied.history.save(c.o.Dir)
	}
	return err
}
