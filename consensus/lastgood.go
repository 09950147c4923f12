package consensus

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/tick"
)

// The last known good state is saved after lastGoodSaveInterval without changes, or after maxTicksBetweenSaves intervals if
// changes keep coming. Saves are batched because rewriting the file delays the Raft log, which is on the same disk.
const (
	lastGoodSaveInterval = time.Second
	maxTicksBetweenSaves = 10
)

// loadLastGood loads the last known good state, so that the node can serve it before it finds a leader. A corrupt file
// is quarantined, since it is only a cache. A file from a newer version is left in place and prevents Raft from
// starting, because the state contains data that this version does not know.
func (c *Consensus) loadLastGood() error {
	if err := c.opts.makeDirs(); err != nil && !durable.IsDiskError(err) { // checkDataDir retries, and reports a disk error
		return fmt.Errorf("create data directory: %w", err)
	}
	if err := c.appliedState.history.load(c.opts.Host, c.opts.Dir); err != nil {
		c.opts.Log.Warn(err.Error())
	}
	path := filepath.Join(c.opts.Dir, lastGoodFile)
	f, err := c.opts.Host.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("load last known good state: %w", err)
	}
	defer f.Close()
	s, err := readLastGood(c.opts.Host, c.opts.Dir, f)
	switch {
	case err == nil:
		c.appliedState.update(s)
		return nil
	case errors.Is(err, state.ErrNewerFormat):
		c.stateTooNewErr = fmt.Errorf("%s: %w", path, err)
		return nil
	}
	to, moveErr := c.opts.quarantine(path)
	if moveErr != nil {
		c.opts.Log.Warn(fmt.Sprintf("cluster: cannot load last known good state %s: %v; cannot move it either: %v", path, err, moveErr))
		return nil
	}
	c.opts.Log.Warn(fmt.Sprintf("cluster: cannot load last known good state %s: %v; moved it to %s", path, err, to))
	return nil
}

// makeDirs creates the subdirectories of the data directory.
func (o *Options) makeDirs() error {
	if err := durable.MkdirAll(o.Host, o.raftDir(), 0o700); err != nil {
		return err
	}
	return durable.MkdirAll(o.Host, filepath.Dir(filepath.Join(o.Dir, lastGoodFile)), 0o700)
}

// publishLoop passes new states to Options.OnStateChange.
func (c *Consensus) publishLoop() {
	defer signalNonBlocking(c.appliedState.publishPending) // after a panic, pass the state again
	for {
		select {
		case <-c.appliedState.publishPending:
			c.appliedState.publish(c.opts.OnStateChange)
		case <-c.ctx.Done():
			return
		}
	}
}

// saveLastGoodLoop saves the last known good state after changes. It runs in its own goroutine so that a hanging disk
// cannot block publishLoop. written is the state that needs no saving.
func (c *Consensus) saveLastGoodLoop(written *state.State) {
	failing := false
	save := func() {
		s := c.State()
		if s == written {
			return
		}
		err := c.saveLastGood(c.lastGood.write)
		e, _ := c.engine()
		switch {
		case err == nil:
			written = s
			failing = false
		case e != nil && !failing: // log only the first failure, and only while Raft runs; otherwise the disk error was already logged
			failing = true
			c.opts.Log.Warn(fmt.Sprintf("cluster: cannot save last known good state: %v", err))
		}
	}
	due := tick.Next(lastGoodSaveInterval)
	seen := written
	ticks := 0
	for checked := written; ; {
		published := c.appliedState.statePublished.wait()
		if s := c.State(); s != checked {
			isNewCluster := s.Cluster() != checked.Cluster() // "weir cluster join" looks it up in the file
			if isNewCluster || hasUrgentKey(s, checked) || hasNewConfidentialDocument(s, checked) {
				began := time.Now()
				save()
				tick.Sleep(c.ctx, 4*time.Since(began)) // leave most of the disk's time to the Raft log during a series of writes
			}
			checked = s
		}
		select {
		case <-published:
		case <-due:
			due = tick.Next(lastGoodSaveInterval)
			ticks++
			if s := c.State(); (s != seen && ticks < maxTicksBetweenSaves) || ticks < minTicksBetweenSaves(written, s) {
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

// hasUrgentKey reports whether a cluster secret or a ticket key was created or activated after the old state. It is saved at once.
// After a crash, a node applies its Raft log only when it has reached the leader. It needs the secret for that, and until then would
// accept the tickets of keys that were revoked.
func hasUrgentKey(s, old *state.State) bool {
	isNew := func(k state.Key) bool { return k.Index > old.Index() }
	return slices.ContainsFunc(s.KeyRing(state.ClusterSecretRing), isNew) || slices.ContainsFunc(s.KeyRing(state.TLSTicketKeyRing), isNew)
}

// hasNewConfidentialDocument reports whether a document with a secret, such as a certificate, was written after the old
// state. Those are rare and costly to replace, so they are saved at once.
func hasNewConfidentialDocument(s, old *state.State) (found bool) {
	s.DiffDocuments(old, func(_ string, doc *state.Document) {
		if doc != nil && doc.Confidential && doc.Revision > old.Index() {
			found = true
		}
	})
	return found
}

// minTicksBetweenSaves returns how many times lastGoodSaveInterval must pass between two saves of the last known good
// state. Keyval changes are frequent and the whole file is rewritten, so the delay grows with the number of keyval
// entries: about half a minute for a million. Until then the changes are only in the Raft log.
func minTicksBetweenSaves(written, s *state.State) int {
	if !s.UpstreamsUnchangedSince(written) || !s.NodesUnchangedSince(written) {
		return 0
	}
	return s.KeyvalChunkCount() / 256
}

// saveLastGood saves the current state as the last known good one, with save: lastGoodWriter.write or lastGoodWriter.writeBase.
func (c *Consensus) saveLastGood(save func(*state.State) error) error {
	c.saveMu.Lock()
	defer c.saveMu.Unlock()
	if err := save(c.State()); err != nil {
		return err
	}
	return c.appliedState.history.save(c.opts.Host, c.opts.Dir)
}

// ReadLastGoodState returns the last known good state and the history from a data directory, without locking or changing it.
func ReadLastGoodState(dir string) (*state.State, []state.HistoryEntry, error) {
	return ReadLastGoodStateOn(host.Host{}, dir)
}

// ReadLastGoodStateOn is like ReadLastGoodState for a data directory on h.
func ReadLastGoodStateOn(h host.Host, dir string) (*state.State, []state.HistoryEntry, error) {
	f, err := h.Open(filepath.Join(dir, lastGoodFile))
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	s, err := readLastGood(h, dir, f)
	if err != nil {
		return nil, nil, err
	}
	var history changeHistory
	_ = history.load(h, dir) // ignore errors: the state is usable without the change history
	return s, history.all(), nil
}
