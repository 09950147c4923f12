package consensus

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/durable"
)

// Note is a human-readable annotation of a command. It is stored in the log entry's extensions, which older binaries
// ignore.
type Note struct {
	Why    string `json:"why,omitempty"`
	Server string `json:"server,omitempty"` // the server's name, which may later leave the configuration
	Undoes uint64 `json:"undoes,omitempty"` // index of the change that this one reverts
	// Action names a change, such as "reset", whose servers are listed individually. Without it, several servers
	// represent one server that moved.
	Action string `json:"action,omitempty"`
}

// Revision identifies one version of an upstream's runtime changes. The leader checks it before proposing, so it never
// appears in the log.
type Revision struct {
	Upstream config.UpstreamKey `json:"upstream"`
	Modified uint64             `json:"modified"` // see Edits
}

// isCurrent reports whether the upstream is still at this revision.
func (e *Revision) isCurrent(s *State) bool {
	now, _ := s.Upstream(e.Upstream)
	return now.Modified == e.Modified
}

// maxNoteSize is the maximum size of an encoded note, in bytes.
const maxNoteSize = 4096

// encode returns the note as JSON, or nil if it is empty or too large.
func (n *Note) encode() []byte {
	text, err := json.Marshal(n)
	if err != nil || *n == (Note{}) || len(text) > maxNoteSize {
		return nil
	}
	return text
}

// HistoryEntry describes one applied change to servers. Each node records it as it applies the log.
type HistoryEntry struct {
	Index uint64 `json:"index"`
	At    int64  `json:"at"` // log time, in Unix milliseconds
	Actor string `json:"actor"`
	Note
	Servers []ServerChange `json:"servers"` // the changed servers; two if a server's ID changed
}

// ServerChange holds a server's overrides before and after a change.
type ServerChange struct {
	Upstream config.UpstreamKey `json:"upstream"`
	ID       ServerID           `json:"id"`
	Was      ServerOverrides    `json:"was"`
	Is       ServerOverrides    `json:"is"`
}

// ServerOverrides holds all committed runtime changes of one server. The zero value means that the server is as
// configured, or does not exist.
type ServerOverrides struct {
	Added   *config.ServerLine `json:"added,omitempty"`
	Edit    *config.ServerEdit `json:"edit,omitempty"`
	Removed bool               `json:"removed,omitempty"`
	Order   AdminState         `json:"order,omitempty"`
	Why     string             `json:"why,omitempty"`     // reason for the admin state
	Address string             `json:"address,omitempty"` // see AdminStateRecord
}

// Overrides returns the runtime changes of a server.
func (e *Edits) Overrides(id ServerID) (a ServerOverrides) {
	if added, ok := e.Added.Get(id); ok {
		a.Added = &added.Server
	}
	if changed, ok := e.Changed.Get(id); ok {
		a.Edit = &changed.Edit
	}
	_, a.Removed = e.Removed.Get(id)
	order, _ := e.Orders.Get(id)
	a.Order, a.Why, a.Address = order.Kind, order.Why, order.Address
	return a
}

// Undo returns the change that reverts p, or nil if one of its servers has changed since.
func (s *State) Undo(p *HistoryEntry) Change {
	var all Batch
	for _, server := range slices.Backward(p.Servers) {
		e, _ := s.Upstream(server.Upstream)
		now := e.Overrides(server.ID)
		if !reflect.DeepEqual(now, server.Is) {
			return nil
		}
		all = append(all, server.Was.changesFrom(&now, Target{Upstream: server.Upstream, ID: server.ID, IfModified: e.ModifiedAt(server.ID)})...)
	}
	return &all
}

// changesFrom returns the changes that turn a server's current overrides, now, into a.
func (a *ServerOverrides) changesFrom(now *ServerOverrides, at Target) (steps Batch) {
	to := func(written bool) Target {
		t := at
		t.Written, at.IfModified = written, 0 // only the first step is conditional, since it changes the index
		return t
	}
	switch {
	case a.Added != nil:
		steps = append(steps, &AddServer{Target: to(false), Server: *a.Added})
	case now.Added != nil:
		steps = append(steps, &RemoveServer{Target: to(false)})
	case now.Removed || now.Edit != nil:
		steps = append(steps, &RestoreServer{Target: to(false)})
	}
	if a.Edit != nil {
		steps = append(steps, &EditServer{Target: to(true), Edit: *a.Edit})
	}
	dropsAddition := now.Added != nil && a.Added == nil // which also removes the admin state
	switch {
	case a.Removed:
		steps = append(steps, &RemoveServer{Target: to(true)})
	case a.Order != now.Order || a.Why != now.Why || a.Address != now.Address || dropsAddition && a.Order != AdminStateNone:
		steps = append(steps, a.adminStateChange(to(false)))
	}
	return steps
}

// maxHistoryServers limits the servers in one history entry. A larger change, such as the import of a state file, is
// not recorded.
const maxHistoryServers = 16

// MaxServersPerChange replaces maxHistoryServers for a change with a Note.Action. The command that undoes it must fit
// MaxCommand.
const MaxServersPerChange = 1000

// changedServers returns the servers whose overrides differ from those in before, or nil if there are more than limit.
func (s *State) changedServers(before *State, limit int) (list []ServerChange) {
	if s.upstreams.Same(before.upstreams) {
		return nil
	}
	s.upstreams.Changes(before.upstreams, func(key config.UpstreamKey, old, now *Edits) {
		was, is := &Edits{}, &Edits{}
		if old != nil {
			was = old
		}
		if now != nil {
			is = now
		}
		for _, id := range is.changedIDs(was) {
			if a, b := was.Overrides(id), is.Overrides(id); !reflect.DeepEqual(a, b) {
				list = append(list, ServerChange{key, id, a, b})
			}
		}
	})
	if len(list) > limit {
		return nil
	}
	return list
}

// changedIDs returns the sorted IDs of the servers modified since before.
func (e *Edits) changedIDs(before *Edits) (ids []ServerID) {
	e.Added.Changes(before.Added, func(id ServerID, _, _ *Addition) { ids = append(ids, id) })
	e.Changed.Changes(before.Changed, func(id ServerID, _, _ *Changed) { ids = append(ids, id) })
	e.Removed.Changes(before.Removed, func(id ServerID, _, _ *Removal) { ids = append(ids, id) })
	e.Orders.Changes(before.Orders, func(id ServerID, _, _ *AdminStateRecord) { ids = append(ids, id) })
	slices.Sort(ids)
	return slices.Compact(ids)
}

// MaxHistory is the number of changes kept in the history.
const MaxHistory = 1000

// changeHistory holds the most recent changes, oldest first.
type changeHistory struct {
	mu          sync.Mutex
	list        []HistoryEntry
	dirty       bool // modified since the last save
	newerFormat bool // a newer version wrote the file, so it is not overwritten
}

// record adds an accepted command to the history. Replaying a known entry changes nothing; an entry from a different
// log replaces the history from its index on.
func (h *changeHistory) record(c *Command, text []byte, before, next *State, r Result) {
	if r.Code != Accepted || r.Index != next.index {
		return
	}
	p, limit := HistoryEntry{At: next.now, Actor: c.Actor}, maxHistoryServers
	if len(text) > 0 && len(text) <= maxNoteSize {
		_ = json.Unmarshal(text, &p.Note) // the change is recorded even if its note is invalid
	}
	if p.Action != "" {
		limit = MaxServersPerChange
	}
	p.Servers = next.changedServers(before, limit)
	if imported, ok := c.Change.(*ImportHistory); ok {
		p = imported.Past
	}
	if p.Index = next.index; len(p.Servers) == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	at, known := h.find(p.Index)
	if known && h.list[at].At == p.At {
		return
	}
	h.list = append(h.list[:at], p)
	h.list, h.dirty = h.list[max(0, len(h.list)-MaxHistory):], true
}

func (h *changeHistory) all() []HistoryEntry {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.list)
}

// History returns the most recent server changes known to this node, oldest first.
func (c *Consensus) History() []HistoryEntry { return c.applied.history.all() }

// MergeHistory adds entries from other nodes that this node missed because it received a snapshot instead.
func (c *Consensus) MergeHistory(list []HistoryEntry) { c.applied.history.merge(list) }

func (h *changeHistory) merge(list []HistoryEntry) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range list {
		if at, known := h.find(p.Index); !known && len(p.Servers) > 0 {
			h.list, h.dirty = slices.Insert(h.list, at, p), true
		}
	}
	h.list = h.list[max(0, len(h.list)-MaxHistory):]
}

// find returns the position of a log index in the list, and whether it is present.
func (h *changeHistory) find(index uint64) (at int, known bool) {
	return slices.BinarySearchFunc(h.list, index, func(old HistoryEntry, index uint64) int { return cmp.Compare(old.Index, index) })
}

// historyFile is the path of the history, relative to the data directory.
const (
	historyFile    = "state/history.json"
	historyVersion = 1
)

type storedHistory struct {
	Version int            `json:"version"`
	Changes []HistoryEntry `json:"changes"`
}

// load reads the saved history. An unreadable file loses only its own entries.
func (h *changeHistory) load(dir string) error {
	path := filepath.Join(dir, historyFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var stored storedHistory
	if err == nil {
		err = durable.ReadJSON(text, historyVersion, &stored)
	}
	if err != nil {
		h.newerFormat = errors.Is(err, durable.ErrNewer)
		return fmt.Errorf("%s: %w; earlier changes are not listed", path, err)
	}
	h.merge(stored.Changes)
	h.dirty = false
	return nil
}

func (h *changeHistory) save(dir string) error {
	h.mu.Lock()
	list, changed := slices.Clone(h.list), h.dirty
	h.dirty = false
	h.mu.Unlock()
	if h.newerFormat || !changed {
		return nil
	}
	text, err := json.Marshal(storedHistory{historyVersion, list})
	if err == nil {
		err = durable.WriteFile(filepath.Join(dir, historyFile), text, 0o600)
	}
	if err != nil { // retry on the next save
		h.mu.Lock()
		h.dirty = true
		h.mu.Unlock()
	}
	return err
}
