package consensus

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/weir-lb/weir/internal/host"
)

// boltStore is the store in a data directory. bbolt uses its file directly, so each write first asks the host, while no mutex of
// bbolt is held. Reads come from its memory mapping.
type boltStore struct {
	*raftboltdb.BoltStore
	host host.Host
	file *os.File
}

// openBolt opens the bbolt store, converting panics into errors.
func openBolt(h host.Host, path string) (*boltStore, error) {
	if err := h.AccessDisk(host.DiskChange, path); err != nil {
		return nil, err
	}
	s := &boltStore{host: h}
	options := boltOptions(false)
	options.OpenFile = func(name string, flag int, perm os.FileMode) (_ *os.File, err error) {
		s.file, err = os.OpenFile(name, flag, perm)
		return s.file, err
	}
	err := catchPanic(func() (err error) {
		s.BoltStore, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: options, MsgpackUseNewTimeFormat: true})
		return err
	})
	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		return nil, fmt.Errorf("%s: %w", path, ErrStoreBusy)
	case errors.As(err, new(*fs.PathError)): // a PathError already includes the path
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	return s, nil
}

// abandon unlocks the file explicitly: bbolt's memory mapping is leaked, and would keep the lock.
func (s *boltStore) abandon() error {
	return errors.Join(syscall.Flock(int(s.file.Fd()), syscall.LOCK_UN), s.file.Close())
}

// StoreLog implements raft.LogStore.
func (s *boltStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s *boltStore) StoreLogs(logs []*raft.Log) error {
	if err := s.host.AccessDisk(host.DiskWrite, s.file.Name()); err != nil {
		return err
	}
	return s.BoltStore.StoreLogs(logs)
}

// DeleteRange implements raft.LogStore.
func (s *boltStore) DeleteRange(first, last uint64) error {
	if err := s.host.AccessDisk(host.DiskWrite, s.file.Name()); err != nil {
		return err
	}
	return s.BoltStore.DeleteRange(first, last)
}

// Set implements raft.StableStore.
func (s *boltStore) Set(key, val []byte) error {
	if err := s.host.AccessDisk(host.DiskWrite, s.file.Name()); err != nil {
		return err
	}
	return s.BoltStore.Set(key, val)
}

// SetUint64 implements raft.StableStore.
func (s *boltStore) SetUint64(key []byte, val uint64) error {
	if err := s.host.AccessDisk(host.DiskWrite, s.file.Name()); err != nil {
		return err
	}
	return s.BoltStore.SetUint64(key, val)
}
