// Package store is a small replicated key-value store on the Raft state, for features whose data the state machine need
// not understand: certificates, ACME orders, shared configurations, cache purges and releases. Each feature owns a key
// prefix, and reads and writes its versioned JSON documents through Document.
//
// Reads are local and need no quorum. Writes are atomic, can be conditional, and can be made on any node. Confidential
// documents are encrypted with a key derived from the cluster secret, and re-encrypted when that rotates (encrypt.go).
// archive.go saves documents for "weir backup".
package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/transport"
)

// MaxWriteSize is the maximum total size of the data in one call of Write, in bytes.
const MaxWriteSize = 256 << 10

// ErrConflict means that a document did not have the revision that a write required.
var ErrConflict = errors.New("concurrent modification")

// ErrDecrypt means that none of this node's cluster secrets decrypts a document.
var ErrDecrypt = errors.New("cannot decrypt replicated document")

// Log is the replicated log that holds the documents.
type Log interface {
	State() *state.State
	Propose(context.Context, state.Command) (state.Result, error)
	// Sync waits until State includes every acknowledged write. It needs a quorum.
	Sync(context.Context) error
	// IsLeader reports whether this process is the Raft leader. Two nodes may briefly both believe so, so it serves to
	// avoid duplicate work; correctness must rest on Write.IfRevision.
	IsLeader() bool
	// Context returns a context that is canceled when the log is closed.
	Context() context.Context
	// Tasks returns the supervisor of background work, or nil.
	Tasks() *task.Supervisor
}

// Store gives access to the replicated documents. It is safe for concurrent use.
type Store struct {
	// RunsCurrentVersion is a condition of IsLeader. It may be nil, and must be set before the store is used.
	RunsCurrentVersion func() bool

	log              Log
	configuredSecret *transport.Secret // nil on a standalone node, which encrypts nothing
	logError         func(error)

	mu           sync.Mutex
	lastState    *state.State
	changed      chan struct{}
	reencrypting bool
}

// New returns a Store on log. The caller passes each applied state to OnState. logError receives errors of background work.
func New(log Log, configuredSecret *transport.Secret, logError func(error)) *Store {
	return &Store{log: log, configuredSecret: configuredSecret, logError: logError, lastState: &state.State{}, changed: make(chan struct{})}
}

// OnState handles a newly applied Raft state: it wakes the callers of Changed, and starts re-encrypting documents if
// the cluster secret has rotated.
func (s *Store) OnState(st *state.State) {
	s.mu.Lock()
	defer s.mu.Unlock()
	previous := s.lastState
	s.lastState = st
	documentsChanged := !st.DocumentsUnchangedSince(previous)
	if documentsChanged {
		close(s.changed)
		s.changed = make(chan struct{})
	}
	if !s.reencrypting && s.mayNeedReencryption(st, previous) && len(s.documentsToReencrypt(st)) > 0 {
		s.reencrypting = true
		ctx := s.log.Context()
		go s.log.Tasks().Loop(ctx.Done(), "document encryption", func() { s.reencryptLoop(ctx) })
	}
}

// Changed returns a channel that is closed when any document changes. To miss no change, call it before reading.
func (s *Store) Changed() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed
}

// Sync waits until this node has applied every acknowledged write. It needs a quorum.
func (s *Store) Sync(ctx context.Context) error { return s.log.Sync(ctx) }

// IsLeader reports whether this node acts for the cluster: it is the Raft leader, and runs the current version of the shared
// configuration.
func (s *Store) IsLeader() bool {
	return s.log.IsLeader() && (s.RunsCurrentVersion == nil || s.RunsCurrentVersion())
}

// IsRaftLeader is IsLeader for work that must go on while no node can load the current version, such as a rollback.
func (s *Store) IsRaftLeader() bool { return s.log.IsLeader() }

// CheckNodeVersions returns an error if nothing can be written because a node runs a version of weir without this store.
func (s *Store) CheckNodeVersions() error {
	if s.configuredSecret == nil || s.log.State().HasDocuments() { // writes are always allowed on a standalone node, or once the store has a document
		return nil
	}
	var names []string
	s.log.State().EachNode(func(_ state.NodeID, n state.Node) {
		if !n.Removed && n.Level < state.FeatureLevelDocuments {
			names = append(names, n.Name)
		}
	})
	slices.Sort(names)
	if names != nil {
		return fmt.Errorf("the weir version on %s does not support this; upgrade all nodes", strings.Join(names, ", "))
	}
	return nil
}

// Get returns a document's data, which must not be modified, and its revision: the log index of its last write, or 0 if
// it does not exist. It fails only if the document cannot be decrypted, and returns the revision then too.
func (s *Store) Get(key string) (data []byte, revision uint64, err error) {
	st := s.log.State()
	data, err = s.plaintext(st, key)
	return data, st.Document(key).Revision, err
}

// Stored is like Get, but does not decrypt the data. It is a cheap way to notice a change.
func (s *Store) Stored(key string) (data []byte, revision uint64) {
	doc := s.log.State().Document(key)
	return doc.Data, doc.Revision
}

// Revision returns the revision of a document, or 0 if it does not exist.
func (s *Store) Revision(key string) uint64 { return s.log.State().Document(key).Revision }

// Count returns the number of documents whose key has the prefix.
func (s *Store) Count(prefix string) (n int) {
	for range s.log.State().Documents(prefix) {
		n++
	}
	return n
}

// Cursor marks the changes that a caller of Changes has seen. The zero value has seen none.
type Cursor struct{ seen *state.State }

// Changes returns the documents with a prefix that may have changed since the previous call with c. A deleted one has revision 0.
// Unlike List, it does not visit the documents that are unchanged.
func (s *Store) Changes(c *Cursor, prefix string) (list []Entry) {
	st := s.log.State()
	st.DiffDocuments(cmp.Or(c.seen, &state.State{}), func(key string, _ *state.Document) {
		if strings.HasPrefix(key, prefix) {
			list = append(list, Entry{key, st.Document(key).Revision})
		}
	})
	c.seen = st
	return list
}

// Entry identifies one revision of a document.
type Entry struct {
	Key      string
	Revision uint64
}

// List returns the documents whose key has the prefix, sorted by key.
func (s *Store) List(prefix string) (list []Entry) {
	for key, doc := range s.log.State().Documents(prefix) {
		list = append(list, Entry{key, doc.Revision})
	}
	return list
}

// Write is a change to one document.
type Write struct {
	Key             string
	Data            []byte
	Delete          bool // delete the document, if it exists
	Encrypt         bool // encrypt Data with the cluster secret, if the node has one
	IncludeInBackup bool // include the document in backups
	// IfRevision, if not nil, is the revision that the document must have. 0 means that it must not exist.
	IfRevision *uint64

	check func(*Store) error // set by Document; an error prevents the write
}

// If returns w on the condition that the document has the given revision.
func (w Write) If(revision uint64) Write {
	w.IfRevision = &revision
	return w
}

// Write commits the writes atomically and returns their revision once this node has applied them. The error is
// ErrConflict, a Document's refusal, or one of consensus.Consensus.Propose.
func (s *Store) Write(ctx context.Context, writes ...Write) (revision uint64, err error) {
	return s.write(ctx, state.RequestID{}, writes)
}

// WriteOnce is Write, but returns the earlier result if a command of the last 10 minutes had the same request ID. That result may be
// ErrConflict, so it suits unconditional writes.
func (s *Store) WriteOnce(ctx context.Context, requestID string, writes ...Write) (revision uint64, err error) {
	var id state.RequestID
	if err := id.UnmarshalText([]byte(requestID)); err != nil {
		return 0, err
	}
	return s.write(ctx, id, writes)
}

func (s *Store) write(ctx context.Context, id state.RequestID, writes []Write) (revision uint64, err error) {
	size := 0
	st := s.log.State()
	batch := make(state.Batch, len(writes))
	for i, w := range writes {
		if w.check != nil {
			if err := w.check(s); err != nil {
				return 0, err
			}
		}
		size += len(w.Data)
		batch[i] = s.toChange(st, w)
	}
	if size > MaxWriteSize {
		return 0, fmt.Errorf("write document %q: %d bytes exceed the limit of %d", writes[0].Key, size, MaxWriteSize)
	}
	return s.commit(ctx, state.Command{RequestID: id, Change: &batch})
}

func (s *Store) toChange(st *state.State, w Write) *state.WriteDocument {
	change := &state.WriteDocument{Key: w.Key, IfRevision: w.IfRevision}
	if w.Delete {
		return change
	}
	change.Document = &state.Document{Data: slices.Clone(w.Data), Backup: w.IncludeInBackup, Confidential: w.Encrypt}
	if keys := s.encryptionKeys(st); w.Encrypt && len(keys) > 0 {
		change.Document.Data = encrypt(keys[0], w.Data, w.Key)
		change.Document.Encrypted = true
		change.Document.SecretID = activeSecretID(st)
	}
	return change
}

func (s *Store) commit(ctx context.Context, command state.Command) (uint64, error) {
	result, err := s.log.Propose(ctx, command)
	switch {
	case err != nil:
		return 0, err
	case result.Code == state.Conflict:
		return 0, fmt.Errorf("%w: %s", ErrConflict, result.Reason)
	case result.Code != state.Accepted:
		return 0, errors.New(result.Reason)
	}
	return result.Index, nil
}

// SplitWrites divides writes into groups that each fit into one call of Write. It keeps their order.
func SplitWrites(writes []Write) (groups [][]Write) {
	const overhead = 200 // per document, for its JSON fields and encryption
	size := 0
	for _, w := range writes {
		n := len(w.Key) + len(w.Data) + overhead
		size += n
		if len(groups) == 0 || size > MaxWriteSize {
			groups = append(groups, nil)
			size = n
		}
		groups[len(groups)-1] = append(groups[len(groups)-1], w)
	}
	return groups
}
