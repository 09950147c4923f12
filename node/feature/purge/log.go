package purge

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/store"
)

// The purge log consists of a header document, stored under purgeLogHeaderKey, and one document per batch, numbered from 1.
const purgeLogHeaderKey = "purge/head"

func entryKey(number uint64) string { return fmt.Sprintf("purge/%016x", number) }

// maxLogSize limits the total size of the replicated cache purge log, in bytes. It fits several thousand batches.
const maxLogSize = 1 << 20

// purgeLogHeader is the header of the purge log. Every append replaces it with a conditional write, which serializes the
// appends of all nodes.
type purgeLogHeader struct {
	Trimmed uint64 `json:"trimmed"` // purge log entries up to this number have been deleted
	Last    uint64 `json:"last"`    // number of the newest purge log entry
	Size    int    `json:"size"`    // total size of the purge log's entries, in bytes
	// TrimmedZones maps each cache zone to the number of the newest deleted log entry that had a purge for it.
	TrimmedZones map[string]uint64 `json:"trimmed_zones,omitempty"`
}

// logEntry is the stored form of a batch.
type logEntry struct {
	ID        string   `json:"id"`
	Purges    []Purge  `json:"purges"`
	Confirmed []string `json:"confirmed,omitempty"`

	HasCurrentKeys bool `json:"current_keys,omitempty"`
}

func (b *batch) logEntry() *logEntry {
	return &logEntry{ID: b.ID, Purges: b.Purges, Confirmed: b.Confirmed, HasCurrentKeys: true}
}

var headerDocument = store.Document[purgeLogHeader]{Key: purgeLogHeaderKey, Version: formatVersion, WrapError: wrapReadError}

func entryDocument(number uint64) store.Document[logEntry] {
	return store.Document[logEntry]{Key: entryKey(number), Version: formatVersion, WrapError: wrapReadError}
}

func wrapReadError(key string, err error) error {
	return fmt.Errorf("read replicated document %s: %w", key, err)
}

// logPosition identifies an entry of the purge log by number and ID. The ID detects a number that was reused after
// recovery from a lost quorum.
type logPosition struct {
	Number uint64 `json:"number"`
	ID     string `json:"id"`
	// EarlierIDs holds the IDs of the purge log entries before this position, oldest first. If the log is later found
	// shorter, they show whether it is merely behind or has diverged.
	EarlierIDs []string `json:"earlier_ids,omitempty"`
}

// maxEarlierBatchIDs limits logPosition.EarlierIDs. If the purge log is more entries than this behind a node's position, the
// node applies it again from its start.
const maxEarlierBatchIDs = 100

// next returns the position of the following entry, which has the given ID.
func (p logPosition) next(id string) logPosition {
	earlier := slices.Concat(p.EarlierIDs, []string{p.ID})
	return logPosition{p.Number + 1, id, earlier[max(0, len(earlier)-maxEarlierBatchIDs):]}
}

// appendToLog commits a batch to the replicated purge log, and deletes the oldest entries if the log is full.
func (s *Service) appendToLog(ctx context.Context, b *batch) error {
	entry := b.logEntry()
	_, err := headerDocument.Update(ctx, s.opts.Store, func(head *purgeLogHeader) ([]store.Write, error) {
		return s.buildAppendWrites(head, entry)
	})
	return err
}

// buildAppendWrites adds an entry to head, and returns the writes of the entries that this adds and deletes.
func (s *Service) buildAppendWrites(head *purgeLogHeader, entry *logEntry) ([]store.Write, error) {
	if head.TrimmedZones == nil {
		head.TrimmedZones = map[string]uint64{}
	}
	head.Last++
	put := entryDocument(head.Last).Put(entry)
	head.Size += len(put.Data)
	writes := []store.Write{put}
	for head.Size > maxLogSize && head.Trimmed+1 < head.Last {
		head.Trimmed++
		document := entryDocument(head.Trimmed)
		oldest, _, err := document.Read(s.opts.Store)
		if err != nil {
			return nil, err
		}
		for _, p := range oldest.Purges {
			head.TrimmedZones[p.Zone] = head.Trimmed
		}
		data, _, _ := s.opts.Store.Get(document.Key) // Get fails only for encrypted documents
		head.Size -= len(data)
		writes = append(writes, document.Delete())
	}
	return writes, nil
}

// CatchUp applies the cache purges in the replicated purge log that this node has not applied yet.
func (s *Service) CatchUp() {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	s.mu.Lock()
	from := s.persistentState.Applied
	s.mu.Unlock()
	to, err := s.applyLog(from)
	for errors.Is(err, errLogTrimmedDuringRead) {
		to, err = s.applyLog(to)
	}
	if to.Number != from.Number || to.ID != from.ID {
		s.updateStateFile(func(saved *savedState) { saved.Applied = to })
	}
	s.warnOnce(warnReadFailed, "cannot apply the cache purges of other nodes", err)
}

// errLogTrimmedDuringRead means that a purge log entry was deleted after the log's header was read.
var errLogTrimmedDuringRead = errors.New("old entries of the cache purge log were deleted while the log was being read")

// applyLog applies the purge log's entries after position at, and returns the position that it has reached.
func (s *Service) applyLog(at logPosition) (logPosition, error) {
	head, headRevision, err := headerDocument.Read(s.opts.Store)
	if err != nil || headRevision == 0 {
		return at, err
	}
	// Read the purge log entry at the last applied position, or the newest entry if the log is shorter, to check that
	// the log has not diverged. It can be shorter after a restart from an older Raft state or a recovery from a lost
	// quorum.
	known, _, err := entryDocument(min(at.Number, head.Last)).Read(s.opts.Store)
	if err != nil {
		return at, err
	}
	if at.Number > head.Last && slices.Contains(at.EarlierIDs, known.ID) {
		return at, nil
	}
	if known.ID != "" && known.ID != at.ID {
		at = logPosition{}
	}
	for zone, number := range head.TrimmedZones {
		if number > at.Number {
			s.opts.Log.Logf(errorlog.Notice, 0, "cache purge: purging all of zone %q, because this node has missed more purges than the cluster keeps", zone)
			_ = s.applyPurges([]Purge{wholeZonePurge(zone)}) // deferred if it fails
		}
	}
	if at.Number < head.Trimmed {
		at = logPosition{Number: head.Trimmed}
	}
	for at.Number < head.Last {
		b, revision, err := entryDocument(at.Number + 1).Read(s.opts.Store)
		if err != nil {
			return at, err
		}
		if _, current, _ := s.opts.Store.Get(purgeLogHeaderKey); revision == 0 && current != headRevision {
			return at, errLogTrimmedDuringRead
		}
		if !slices.Contains(b.Confirmed, s.opts.SelfID) {
			_ = s.applyPurges(b.Purges) // those that fail are deferred, so that they do not block later ones
		}
		at = at.next(b.ID)
	}
	return at, nil
}
