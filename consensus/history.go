package consensus

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/host"
)

// MaxHistoryEntries is the number of changes to upstream servers that the change history retains.
const MaxHistoryEntries = 1000

// changeHistory holds the most recent changes to upstream servers, oldest first.
type changeHistory struct {
	mu                 sync.Mutex
	entries            []state.HistoryEntry
	dirty              bool // modified since the last save
	fileHasNewerFormat bool // a newer weir version wrote the history file, so it must not be overwritten
}

// record adds p to the history, unless p is nil. Recording the same entry again only completes it. A different entry at
// the same log index comes from another Raft log, and replaces the history from that index on.
func (h *changeHistory) record(p *state.HistoryEntry) {
	if p == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	at, known := h.find(p.Index)
	if known && h.entries[at].At == p.At {
		isCompleted := addConfiguredLines(&h.entries[at], p)
		h.dirty = h.dirty || isCompleted
		return
	}
	h.entries = append(h.entries[:at], *p)
	h.entries = h.entries[max(0, len(h.entries)-MaxHistoryEntries):]
	h.dirty = true
}

func (h *changeHistory) clear() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.entries = nil
	h.dirty = true
}

func (h *changeHistory) all() []state.HistoryEntry {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.entries)
}

// History returns the most recent changes to upstream servers that this node knows of, oldest first.
func (c *Consensus) History() []state.HistoryEntry { return c.appliedState.history.all() }

// MergeHistory adds entries from other nodes that this node missed because it received a snapshot instead.
func (c *Consensus) MergeHistory(list []state.HistoryEntry) { c.appliedState.history.merge(list) }

func (h *changeHistory) merge(list []state.HistoryEntry) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range list {
		if at, known := h.find(p.Index); !known && len(p.Servers) > 0 {
			h.entries = slices.Insert(h.entries, at, p)
			h.dirty = true
		}
	}
	h.entries = h.entries[max(0, len(h.entries)-MaxHistoryEntries):]
}

// find returns the position of the history entry with the given Raft log index, and whether there is one.
func (h *changeHistory) find(index uint64) (at int, known bool) {
	return slices.BinarySearchFunc(h.entries, index, func(old state.HistoryEntry, index uint64) int { return cmp.Compare(old.Index, index) })
}

// historyFile is the path of the history, relative to the data directory.
const (
	historyFile    = "state/history.json"
	historyVersion = 1
)

type storedHistory struct {
	Version int                  `json:"version"`
	Changes []state.HistoryEntry `json:"changes"`
}

// load reads the saved history. If the file is unreadable, it returns an error and keeps the entries that are already
// in memory.
func (h *changeHistory) load(machine host.Host, dir string) error {
	path := filepath.Join(dir, historyFile)
	var stored storedHistory
	if err := durable.ReadVersionedJSON(machine, path, historyVersion, &stored); err != nil {
		h.fileHasNewerFormat = errors.Is(err, durable.ErrNewerFormat)
		return fmt.Errorf("load change history %s: %w; earlier changes will not be listed", path, err)
	}
	h.merge(stored.Changes)
	h.dirty = false
	return nil
}

func (h *changeHistory) save(machine host.Host, dir string) error {
	h.mu.Lock()
	list := slices.Clone(h.entries)
	changed := h.dirty
	h.dirty = false
	h.mu.Unlock()
	if h.fileHasNewerFormat || !changed {
		return nil
	}
	text, err := json.Marshal(storedHistory{historyVersion, list})
	if err == nil {
		err = durable.WriteFile(machine, filepath.Join(dir, historyFile), text, 0o600)
	}
	if err != nil { // the write failed, so mark the history dirty for the next save
		h.mu.Lock()
		h.dirty = true
		h.mu.Unlock()
	}
	return err
}
