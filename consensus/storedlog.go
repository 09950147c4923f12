package consensus

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/host"
)

// This file reads Raft's files without writing, so it works on a full or read-only disk. raft.FileSnapshotStore cannot do
// that: its constructor creates a file.

// storedSnapshot is a snapshot that raft.FileSnapshotStore has written. The exported fields are those of its meta.json.
type storedSnapshot struct {
	raft.SnapshotMeta
	CRC []byte

	host     host.Host
	dataPath string
}

// listSnapshots returns the snapshots in a Raft directory, newest first. Like hashicorp/raft, it skips those that are
// unfinished or have unreadable metadata.
func listSnapshots(h host.Host, raftDir string) ([]storedSnapshot, error) {
	dir := filepath.Join(raftDir, snapshotDirName)
	entries, err := h.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var list []storedSnapshot
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".tmp") {
			continue
		}
		s := storedSnapshot{host: h, dataPath: filepath.Join(dir, e.Name(), "state.bin")}
		meta, err := h.ReadFile(filepath.Join(dir, e.Name(), "meta.json"))
		if err == nil && json.Unmarshal(meta, &s) == nil && s.Version <= raft.SnapshotVersionMax {
			list = append(list, s)
		}
	}
	slices.SortFunc(list, func(a, b storedSnapshot) int {
		return cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(b.Index, a.Index), cmp.Compare(b.ID, a.ID))
	})
	return list[:min(len(list), retainSnapshots)], err
}

// verify checks the snapshot's data against the checksum in its metadata.
func (s *storedSnapshot) verify() error {
	f, err := s.host.Open(s.dataPath)
	if err != nil {
		return fmt.Errorf("%w: %w", state.ErrCorruptSnapshot, err)
	}
	defer f.Close()
	sum := crc64.New(crc64.MakeTable(crc64.ECMA))
	if _, err := io.Copy(sum, f); err != nil {
		return fmt.Errorf("%w: %w", state.ErrCorruptSnapshot, err)
	}
	if !bytes.Equal(sum.Sum(nil), s.CRC) {
		return fmt.Errorf("%w: CRC mismatch", state.ErrCorruptSnapshot)
	}
	return nil
}

// decode returns the state in the snapshot.
func (s *storedSnapshot) decode() (*state.State, error) {
	f, err := s.host.Open(s.dataPath)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return state.ReadSnapshot(bufio.NewReader(f))
}

// storedLog is the newest intact snapshot and the log entries that follow it.
type storedLog struct {
	snapshot  *storedSnapshot // nil if there is none
	hasStore  bool            // the file with the entries exists
	entries   []raft.Log
	lastIndex uint64
	servers   []raft.Server // the latest Raft configuration
}

// readStoredLog reads the log of a data directory that has passed Options.ValidateStore.
func (o *Options) readStoredLog() (*storedLog, error) {
	snapshots, err := listSnapshots(o.Host, o.raftDir())
	if err != nil {
		return nil, err
	}
	l := &storedLog{}
	if i := slices.IndexFunc(snapshots, func(s storedSnapshot) bool { return s.verify() == nil }); i >= 0 {
		l.snapshot = &snapshots[i]
		l.lastIndex = l.snapshot.Index
		l.servers = l.snapshot.Configuration.Servers
	}
	if _, err := o.Host.Stat(o.storePath()); errors.Is(err, fs.ErrNotExist) {
		return l, nil
	}
	l.hasStore = true
	if err := catchPanic(func() error { return l.readEntries(o.storePath()) }); err != nil {
		return nil, fmt.Errorf("read %s: %w", o.storePath(), err)
	}
	return l, nil
}

func (l *storedLog) readEntries(path string) error {
	store, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: boltOptions(true)})
	if err != nil {
		return err
	}
	defer store.Close()
	last, err := store.LastIndex()
	if err != nil {
		return err
	}
	for ; l.lastIndex < last; l.lastIndex++ {
		var entry raft.Log
		if err := store.GetLog(l.lastIndex+1, &entry); err != nil {
			return err
		}
		switch entry.Type {
		case raft.LogCommand:
			l.entries = append(l.entries, entry)
		case raft.LogConfiguration:
			l.servers = raft.DecodeConfiguration(entry.Data).Servers
		}
	}
	return nil
}
