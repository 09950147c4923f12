package consensus

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/host"
)

// File and directory names in the data directory.
const (
	raftDirName       = "raft"
	storeFile         = "raft.db"
	snapshotDirName   = "snapshots"
	recoveryFile      = "recover.json"
	quarantineDirName = "quarantine"
	lastGoodFile      = "state/lkg.bin"
	lastGoodJournal   = "state/lkg.journal"
)

// retainSnapshots is the number of Raft snapshots kept on disk.
const retainSnapshots = 3

func (o *Options) raftDir() string   { return filepath.Join(o.Dir, raftDirName) }
func (o *Options) storePath() string { return filepath.Join(o.raftDir(), storeFile) }

// boltOptions returns the bbolt options of the store. The freelist is not synced; it is rebuilt when the file is
// opened.
func boltOptions(readOnly bool) *bbolt.Options {
	return &bbolt.Options{Timeout: 5 * time.Second, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType, ReadOnly: readOnly}
}

type closableStore interface {
	raftStore
	Close() error
	// abandon releases the store's file after a panic, when Close could block forever.
	abandon() error
}

// memoryStore is the store of a node without a data directory.
type memoryStore struct{ *raft.InmemStore }

// Close does nothing.
func (memoryStore) Close() error { return nil }

func (memoryStore) abandon() error { return nil }

// openStore opens the log store and the snapshot store.
func (o *Options) openStore() (closableStore, raft.SnapshotStore, error) {
	if o.Dir == "" {
		return memoryStore{raft.NewInmemStore()}, raft.NewInmemSnapshotStore(), nil
	}
	if err := durable.MkdirAll(o.Host, o.raftDir(), 0o700); err != nil {
		return nil, nil, err
	}
	snapshots, err := o.openSnapshotStore()
	if err != nil {
		return nil, nil, fmt.Errorf("open Raft snapshot store: %w", err)
	}
	db, err := openBolt(o.Host, o.storePath())
	if err != nil {
		return nil, nil, err
	}
	store := gapFreeLogStore{db}
	err = durable.SyncDir(o.Host, o.raftDir()) // fsync the directory, in case the store file was just created
	if err == nil {
		err = preallocate(o.Host, o.storePath(), minStoreSize)
	}
	if err == nil {
		err = catchPanic(func() error { return deleteEntriesBeforeGap(store) })
	}
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("open %s: %w", o.storePath(), err), db.Close())
	}
	return store, snapshots, nil
}

// minStoreSize is the preallocated size of the Raft store file, in bytes. It fits the log entries retained after a
// snapshot plus those appended before the next snapshot.
const minStoreSize = 4 << 20

// preallocate extends a file to size with zeros. Overwriting allocated blocks changes nothing else on disk, whereas
// appending waits for the shared file system journal and for bbolt to grow the file. A 60 kB write takes 8 ms with
// preallocation and 14 ms without.
func preallocate(h host.Host, path string, size int64) error {
	f, err := h.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	at, err := f.Seek(0, io.SeekEnd)
	if err != nil || at >= size {
		return err
	}
	_, err = f.Write(make([]byte, size-at))
	if err == nil {
		return f.Sync()
	}
	return errors.Join(err, f.Truncate(at))
}

// Errors returned by CheckStore.
var (
	// ErrStoreBusy means that another process has the store open. The store may be intact.
	ErrStoreBusy = errors.New("the Raft log is in use by another process")
	// ErrStoreCorrupt means that the store or a snapshot is corrupt.
	ErrStoreCorrupt = errors.New("the Raft log is corrupt")
)

// CheckStore validates the Raft data in a data directory: the snapshots, the bbolt pages and every log entry. A
// directory without a log is valid. A corrupt file can crash the process unrecoverably, so CheckStore should run in a
// subprocess. Any outcome other than success or ErrStoreBusy means that the store is corrupt.
func CheckStore(dir string) error {
	var h host.Host // a subprocess has no other; see Options.checkStore
	dir = filepath.Join(dir, raftDirName)
	snapshotIndex, err := checkSnapshots(h, dir)
	if err != nil {
		return fmt.Errorf("%s: %w: %w", dir, ErrStoreCorrupt, err)
	}
	path := filepath.Join(dir, storeFile)
	switch info, err := h.Stat(path); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err == nil && info.Size() == 0:
		return fmt.Errorf("%s: %w: the file is empty", path, ErrStoreCorrupt)
	}
	err = catchPanic(func() error { return checkBolt(path, snapshotIndex) })
	switch {
	case err == nil:
		return nil
	case errors.Is(err, bolterrors.ErrTimeout):
		return fmt.Errorf("%s: %w", path, ErrStoreBusy)
	}
	return fmt.Errorf("%s: %w: %w", path, ErrStoreCorrupt, err)
}

// checkStore calls ValidateStore, which reads the files directly.
func (o *Options) checkStore() error {
	if err := o.Host.AccessDisk(host.DiskRead, o.storePath()); err != nil {
		return err
	}
	return o.ValidateStore(o.Dir)
}

// checkSnapshots returns the index of the newest readable snapshot, or 0 if there is none. A snapshot from a newer
// version does not count as corrupt.
func checkSnapshots(h host.Host, dir string) (snapshotIndex uint64, err error) {
	list, err := listSnapshots(h, dir)
	for _, s := range list {
		err = s.verify()
		if err == nil {
			_, err = s.decode()
		}
		if err == nil || errors.Is(err, state.ErrNewerFormat) {
			return s.Index, nil
		}
	}
	return 0, err
}

// checkBolt checks the page structure before the entries, because following corrupt pages is unsafe.
func checkBolt(path string, snapshotIndex uint64) error {
	db, err := bbolt.Open(path, 0o600, boltOptions(true))
	if err != nil {
		return err
	}
	err = db.View(func(tx *bbolt.Tx) error {
		var first error
		for err := range tx.Check() { // drain the channel, or the transaction stays open
			first = cmp.Or(first, err)
		}
		return first
	})
	err = errors.Join(err, db.Close())
	if err != nil {
		return err
	}
	s, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: boltOptions(true)})
	if err != nil {
		return err
	}
	return errors.Join(checkLog(s, snapshotIndex), s.Close())
}

// checkLog verifies that every Raft log entry can be read. Entries up to snapshotIndex may be missing; see
// deleteEntriesBeforeGap. An entry from a newer weir version does not count as corrupt.
func checkLog(s raft.LogStore, snapshotIndex uint64) error {
	first, err := s.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.LastIndex()
	if err != nil {
		return err
	}
	for i := min(first, snapshotIndex+1); i <= last; i++ {
		var l raft.Log
		err := s.GetLog(i, &l)
		if errors.Is(err, raft.ErrLogNotFound) && i <= snapshotIndex {
			continue
		}
		if err != nil {
			return fmt.Errorf("read Raft log entry %d: %w", i, err)
		}
		if l.Index != i {
			return fmt.Errorf("entry %d of the Raft log has mismatched index %d", i, l.Index)
		}
		if l.Type != raft.LogCommand {
			continue
		}
		if _, err := state.Decode(l.Data); errors.Is(err, state.ErrCorruptCommand) {
			return fmt.Errorf("read Raft log entry %d: %w", i, err)
		}
	}
	return nil
}

// quarantine moves a corrupt file or directory aside for an operator to inspect, and returns its new path.
func (o *Options) quarantine(path string) (string, error) {
	to := filepath.Join(o.Dir, quarantineDirName, time.Now().UTC().Format("20060102T150405.000"))
	if err := durable.MkdirAll(o.Host, to, 0o700); err != nil {
		return "", err
	}
	to = filepath.Join(to, filepath.Base(path))
	return to, durable.Rename(o.Host, path, to)
}

// removePartialSnapshots deletes the temporary files of unfinished snapshots.
func (o *Options) removePartialSnapshots() error {
	dir := filepath.Join(o.raftDir(), snapshotDirName)
	entries, err := o.Host.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".tmp") {
			err = errors.Join(err, o.Host.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return err
}
