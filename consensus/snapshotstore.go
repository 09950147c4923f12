package consensus

import (
	"errors"
	"io"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/internal/host"
)

// snapshotStore asks the host before each operation of a raft.FileSnapshotStore, which uses its files directly.
type snapshotStore struct {
	files *raft.FileSnapshotStore
	host  host.Host
	dir   string
}

func (o *Options) openSnapshotStore() (*snapshotStore, error) {
	dir := filepath.Join(o.raftDir(), snapshotDirName)
	if err := o.Host.AccessDisk(host.DiskWrite, dir); err != nil {
		return nil, err
	}
	files, err := raft.NewFileSnapshotStoreWithLogger(o.raftDir(), retainSnapshots, newRaftLogger(o.Log))
	if err != nil {
		return nil, err
	}
	return &snapshotStore{files: files, host: o.Host, dir: dir}, nil
}

// Create implements raft.SnapshotStore.
func (s *snapshotStore) Create(
	version raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	if err := s.host.AccessDisk(host.DiskWrite, s.dir); err != nil {
		return nil, err
	}
	sink, err := s.files.Create(version, index, term, conf, confIndex, trans)
	if err != nil {
		return nil, err
	}
	return snapshotSink{SnapshotSink: sink, store: s}, nil
}

// List implements raft.SnapshotStore.
func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	if err := s.host.AccessDisk(host.DiskRead, s.dir); err != nil {
		return nil, err
	}
	return s.files.List()
}

// Open implements raft.SnapshotStore.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if err := s.host.AccessDisk(host.DiskRead, s.dir); err != nil {
		return nil, nil, err
	}
	return s.files.Open(id)
}

// snapshotSink is a snapshot in a temporary directory. Its writes are buffered, and take effect only with Close.
type snapshotSink struct {
	raft.SnapshotSink
	store *snapshotStore
}

// Close implements raft.SnapshotSink.
func (s snapshotSink) Close() error {
	if err := s.store.host.AccessDisk(host.DiskWrite, s.store.dir); err != nil {
		return errors.Join(err, s.Cancel())
	}
	return s.SnapshotSink.Close()
}
