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
	"github.com/weir-lb/weir/config/durable"
)

// Note is what a command says to people, beside what it does. It stands beside the entry in the log, where programs that do
// not know it pass over it.
type Note struct {
	Why    string `json:"why,omitempty"`
	Server string `json:"server,omitempty"` // as its configuration calls it, which may forget it
	Undoes uint64 `json:"undoes,omitempty"` // index of the change that is taken back
	// Action names a change, such as "reset", whose servers are listed one by one. Without it several servers are one that moved.
	Action string `json:"action,omitempty"`
}

// Edition is what has been agreed on about an upstream at one time. Who leads compares it, so that no log tells of it.
type Edition struct {
	Upstream config.UpstreamKey `json:"upstream"`
	Modified uint64             `json:"modified"` // see Edits
}

// holds reports whether an edition is the newest.
func (e *Edition) holds(s *State) bool {
	now, _ := s.Upstream(e.Upstream)
	return now.Modified == e.Modified
}

// maxNote bounds a note in the log, in bytes.
const maxNote = 4096

// encode writes a note; what says nothing, or too much, is nil.
func (n *Note) encode() []byte {
	text, err := json.Marshal(n)
	if err != nil || *n == (Note{}) || len(text) > maxNote {
		return nil
	}
	return text
}

// Past is a change of servers as it was made. Each node notes it when it follows the log.
type Past struct {
	Index uint64 `json:"index"`
	At    int64  `json:"at"` // the log's time, Unix milliseconds
	Actor string `json:"actor"`
	Note
	Servers []PastServer `json:"servers"` // those that it changed; two where one got another id
}

// PastServer is a server before and after a change.
type PastServer struct {
	Upstream config.UpstreamKey `json:"upstream"`
	ID       ServerID           `json:"id"`
	Was      Agreed             `json:"was"`
	Is       Agreed             `json:"is"`
}

// Agreed is all that has been agreed on about one server; the zero value is that of a line that is as its file has it, or of
// no server.
type Agreed struct {
	Added   *config.ServerLine `json:"added,omitempty"`
	Edit    *config.ServerEdit `json:"edit,omitempty"`
	Removed bool               `json:"removed,omitempty"`
	Order   OrderKind          `json:"order,omitempty"`
	Why     string             `json:"why,omitempty"`     // of the order
	Address string             `json:"address,omitempty"` // see Order
}

// Agreed returns what holds of a server.
func (e *Edits) Agreed(id ServerID) (a Agreed) {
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

// Undo returns the change that makes servers again what they were before an earlier one; nil: something has changed them
// since.
func (s *State) Undo(p *Past) Change {
	var all Batch
	for _, server := range slices.Backward(p.Servers) {
		e, _ := s.Upstream(server.Upstream)
		now := e.Agreed(server.ID)
		if !reflect.DeepEqual(now, server.Is) {
			return nil
		}
		all = append(all, server.Was.instead(&now, Target{Upstream: server.Upstream, ID: server.ID, IfModified: e.ModifiedAt(server.ID)})...)
	}
	return &all
}

// instead returns the steps that make a of what is agreed on about a server now.
func (a *Agreed) instead(now *Agreed, at Target) (steps Batch) {
	to := func(written bool) Target {
		t := at
		t.Written, at.IfModified = written, 0 // the first step changes it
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
	gone := now.Added != nil && a.Added == nil // and its order with it
	switch {
	case a.Removed:
		steps = append(steps, &RemoveServer{Target: to(true)})
	case a.Order != now.Order || a.Why != now.Why || a.Address != now.Address || gone && a.Order != OrderNone:
		steps = append(steps, a.orderChange(to(false)))
	}
	return steps
}

// mostServers is how many servers one entry of the history has: what changes more, such as the takeover of a state file,
// has none.
const mostServers = 16

// MaxServersPerChange replaces mostServers for a change with a Note.Action. The command that undoes it must fit MaxCommand.
const MaxServersPerChange = 1000

// changed returns the servers of which something else has been agreed on than in a state before this one.
func (s *State) changed(before *State, limit int) (list []PastServer) {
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
		for _, id := range is.touched(was) {
			if a, b := was.Agreed(id), is.Agreed(id); !reflect.DeepEqual(a, b) {
				list = append(list, PastServer{key, id, a, b})
			}
		}
	})
	if len(list) > limit {
		return nil
	}
	return list
}

// touched returns the servers of which anything was said between two edits, sorted.
func (e *Edits) touched(before *Edits) (ids []ServerID) {
	e.Added.Changes(before.Added, func(id ServerID, _, _ *Addition) { ids = append(ids, id) })
	e.Changed.Changes(before.Changed, func(id ServerID, _, _ *Changed) { ids = append(ids, id) })
	e.Removed.Changes(before.Removed, func(id ServerID, _, _ *Removal) { ids = append(ids, id) })
	e.Orders.Changes(before.Orders, func(id ServerID, _, _ *Order) { ids = append(ids, id) })
	slices.Sort(ids)
	return slices.Compact(ids)
}

// MaxHistory is how many changes are kept.
const MaxHistory = 1000

// pasts has the last changes, the oldest first.
type pasts struct {
	mu      sync.Mutex
	list    []Past
	changed bool // since it was saved
	foreign bool // the file is of a newer version, and stays
}

// note records what a command has changed, if it was accepted. Replaying a known entry changes nothing; an entry of
// another log replaces the history from its index on.
func (h *pasts) note(c *Command, text []byte, before, next *State, r Result) {
	if r.Code != Accepted || r.Index != next.index {
		return
	}
	p, limit := Past{At: next.now, Actor: c.Actor}, mostServers
	if len(text) > 0 && len(text) <= maxNote {
		_ = json.Unmarshal(text, &p.Note) // without one it is a change all the same
	}
	if p.Action != "" {
		limit = MaxServersPerChange
	}
	p.Servers = next.changed(before, limit)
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
	h.list, h.changed = h.list[max(0, len(h.list)-MaxHistory):], true
}

func (h *pasts) all() []Past {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.list)
}

// History returns the last changes of servers that this node has followed, the oldest first.
func (c *Consensus) History() []Past { return c.applied.history.all() }

// Remember takes over what other nodes have followed, and this one has not, since it got a snapshot in its place.
func (c *Consensus) Remember(list []Past) { c.applied.history.merge(list) }

func (h *pasts) merge(list []Past) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range list {
		if at, known := h.find(p.Index); !known && len(p.Servers) > 0 {
			h.list, h.changed = slices.Insert(h.list, at, p), true
		}
	}
	h.list = h.list[max(0, len(h.list)-MaxHistory):]
}

// find returns the place of an index, and whether it is there.
func (h *pasts) find(index uint64) (at int, known bool) {
	return slices.BinarySearchFunc(h.list, index, func(old Past, index uint64) int { return cmp.Compare(old.Index, index) })
}

// historyFile is the history on disk, below the data folder.
const (
	historyFile    = "state/history.json"
	historyVersion = 1
)

type storedHistory struct {
	Version int    `json:"version"`
	Changes []Past `json:"changes"`
}

// load reads the history of the runs before. A file that cannot be read costs no more than what is in it.
func (h *pasts) load(dir string) error {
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
		h.foreign = errors.Is(err, durable.ErrNewer)
		return fmt.Errorf("%s: %w; earlier changes are not listed", path, err)
	}
	h.merge(stored.Changes)
	h.changed = false
	return nil
}

func (h *pasts) save(dir string) error {
	h.mu.Lock()
	list, changed := slices.Clone(h.list), h.changed
	h.changed = false
	h.mu.Unlock()
	if h.foreign || !changed {
		return nil
	}
	text, err := json.Marshal(storedHistory{historyVersion, list})
	if err == nil {
		err = durable.WriteFile(filepath.Join(dir, historyFile), text, 0o600)
	}
	if err != nil { // it is tried again
		h.mu.Lock()
		h.changed = true
		h.mu.Unlock()
	}
	return err
}
