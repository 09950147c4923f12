package consensus

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/host"
)

// The last known good state is a snapshot, the base, and a journal of the changes since. With the journal, saving one more
// certificate does not rewrite all others. It is journalHeader and then records: the length and the CRC-32 of a journalRecord, four
// bytes each, and the record in gob.

const (
	journalHeader = "weir journal 1\n"
	// minJournaledBaseSize is the size below which rewriting the base costs about as much as an append.
	minJournaledBaseSize = 1 << 20
	// baseSizePerJournalSize limits the journal, and so the time to read it.
	baseSizePerJournalSize = 8
	recordHeaderSize       = 8
)

// journalRecord turns the state with the log index From into a later one.
type journalRecord struct {
	From  uint64
	Delta *state.StateDelta
}

// lastGoodWriter saves the last known good state, starting with a base. It is not safe for concurrent use.
type lastGoodWriter struct {
	host     host.Host
	basePath string
	baseSize int64
	journal  durable.Journal
	saved    *state.State // what the files hold; nil if that is unknown
}

func newLastGoodWriter(h host.Host, dir string) *lastGoodWriter {
	return &lastGoodWriter{
		host:     h,
		basePath: filepath.Join(dir, lastGoodFile),
		journal:  durable.Journal{Host: h, Path: filepath.Join(dir, lastGoodJournal)},
	}
}

// write saves s, in the journal if possible.
func (w *lastGoodWriter) write(s *state.State) error {
	if w.saved == nil || w.baseSize < minJournaledBaseSize || s.Cluster() != w.saved.Cluster() {
		return w.writeBase(s)
	}
	record, err := encodeJournalRecord(w.saved, s)
	if err != nil || w.journal.Size()+int64(len(record)) > w.baseSize/baseSizePerJournalSize {
		return w.writeBase(s)
	}
	w.saved = nil // after a failure, the journal may end with part of a record
	if w.journal.CanAppend() {
		err = w.journal.Append(record)
	} else {
		err = w.journal.Rewrite(append([]byte(journalHeader), record...))
	}
	if err != nil {
		return err
	}
	w.saved = s
	return nil
}

func encodeJournalRecord(from, to *state.State) ([]byte, error) {
	delta, err := to.DeltaFrom(from)
	if err != nil {
		return nil, err
	}
	out := bytes.NewBuffer(make([]byte, recordHeaderSize))
	if err := gob.NewEncoder(out).Encode(journalRecord{From: from.Index(), Delta: delta}); err != nil {
		return nil, err
	}
	record := out.Bytes()
	payload := record[recordHeaderSize:]
	binary.BigEndian.PutUint32(record, uint32(len(payload)))
	binary.BigEndian.PutUint32(record[4:], crc32.ChecksumIEEE(payload))
	return record, nil
}

// writeBase atomically replaces the base with s, and removes the journal.
func (w *lastGoodWriter) writeBase(s *state.State) error {
	w.saved = nil
	temp := w.basePath + ".tmp"
	size, err := writeSnapshotFile(w.host, temp, s)
	if err == nil {
		err = durable.Rename(w.host, temp, w.basePath)
	}
	if err != nil {
		return err
	}
	if err := w.journal.Remove(); err != nil {
		return err
	}
	w.saved = s
	w.baseSize = size
	return nil
}

func writeSnapshotFile(h host.Host, path string, s *state.State) (size int64, err error) {
	f, err := h.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return 0, err
	}
	// Omit the cached command results: they would make up most of the file, and the saved state is never used to
	// deduplicate retries.
	out := bufio.NewWriter(f)
	err = s.WithoutCachedResults().WriteSnapshot(out)
	if err == nil {
		err = out.Flush()
	}
	if err == nil {
		err = f.Sync()
	}
	if err == nil {
		size, err = f.Seek(0, io.SeekCurrent)
	}
	return size, errors.Join(err, f.Close())
}

// readLastGood reads the base and applies the journal in dir. Its errors are those of state.ReadSnapshot.
func readLastGood(h host.Host, dir string, base io.Reader) (*state.State, error) {
	s, err := state.ReadSnapshot(bufio.NewReader(base))
	if err != nil {
		return nil, err
	}
	journal, _ := h.ReadFile(filepath.Join(dir, lastGoodJournal)) // without it the state is older, and the Raft log has the rest
	return applyJournal(s, journal)
}

// applyJournal applies the records of a journal to its base. It stops at a record that a crash has damaged, and at one that follows
// another state: a crash may have left the journal of an earlier base. It fails only with state.ErrNewerFormat.
func applyJournal(s *state.State, journal []byte) (*state.State, error) {
	rest, isJournal := bytes.CutPrefix(journal, []byte(journalHeader))
	for isJournal && len(rest) >= recordHeaderSize {
		size := binary.BigEndian.Uint32(rest)
		checksum := binary.BigEndian.Uint32(rest[4:])
		rest = rest[recordHeaderSize:]
		if int64(size) > int64(len(rest)) || crc32.ChecksumIEEE(rest[:size]) != checksum {
			break
		}
		var record journalRecord
		err := gob.NewDecoder(bytes.NewReader(rest[:size])).Decode(&record)
		if err != nil || record.Delta == nil || record.From != s.Index() {
			break
		}
		next, err := s.ApplyDelta(record.Delta)
		if errors.Is(err, state.ErrNewerFormat) {
			return nil, err
		}
		if err != nil || next.Cluster().ID != s.Cluster().ID {
			break
		}
		s = next
		rest = rest[size:]
	}
	return s, nil
}
