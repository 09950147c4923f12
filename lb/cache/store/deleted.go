package store

import (
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Operators and hosting panels purge a cache by deleting its files. A lookup notices that within a second
// (fileChanged). A background check corrects the sizes, and frees the disk space of files that are still open.

// fileChanged reports whether e's file was modified, replaced or deleted since it was verified. It checks an open file
// on every call, and the path once per value of now, which is in Unix seconds.
func (z *Zone) fileChanged(e *Entry, now int64) bool {
	var st syscall.Stat_t
	if f := e.body.file; f != nil {
		err := syscall.Fstat(int(f.Fd()), &st)
		if err != nil || st.Nlink == 0 || statFingerprint(&st) != e.fileFingerprint {
			return true
		}
	}
	if e.pathCheckedAt.Load() == now {
		return false
	}
	// After any other error the entry is still served: it does not need the disk.
	if errno := z.statFile(&e.key, &st); errno == syscall.ENOENT || (errno == 0 && statFingerprint(&st) != e.fileFingerprint) {
		return true
	}
	e.pathCheckedAt.Store(now)
	return false
}

// statFile is like syscall.Stat for a key's file, but does not allocate.
func (z *Zone) statFile(key *Key, st *syscall.Stat_t) syscall.Errno {
	const atFDCWD = ^uintptr(-unix.AT_FDCWD - 1)
	var buf [256]byte
	path := append(z.appendFilePath(buf[:0], key), 0)
	_, _, errno := syscall.Syscall6(unix.SYS_NEWFSTATAT, atFDCWD, uintptr(unsafe.Pointer(&path[0])), uintptr(unsafe.Pointer(st)), 0, 0, 0)
	return errno
}

const (
	// deletedFileCheckInterval is the time between two samples of the index.
	deletedFileCheckInterval = time.Second
	// filesPerSample is the number of files that a sample checks if all of them exist.
	filesPerSample = 8
	// filesAfterDeletedFile is the number of files that are checked after each deleted one, because files are usually
	// deleted in bulk.
	filesAfterDeletedFile = 256
	// samplesPerOpenFileCheck is the number of samples after which all open files are checked.
	samplesPerOpenFileCheck = 10
)

// runDeletedFileCheck drops the records of deleted files until the zone shuts down.
func (z *Zone) runDeletedFileCheck() {
	ticker := time.NewTicker(deletedFileCheckInterval)
	defer ticker.Stop()
	var cursor indexCursor
	for n := 1; ; n++ {
		select {
		case <-z.background.stop:
			return
		case <-ticker.C:
		}
		z.sampleIndex(&cursor)
		if n%samplesPerOpenFileCheck == 0 && z.openFiles.Load() > 0 {
			for _, key := range z.openFileKeys() {
				z.dropRecordIfDeleted(key)
			}
		}
	}
}

// sampleIndex checks the files that follow the cursor, each at most once.
func (z *Zone) sampleIndex(cursor *indexCursor) {
	unchecked := z.keyCount.Load()
	for budget := filesPerSample; budget > 0 && unchecked > 0; budget-- {
		rec, ok := z.nextRecord(cursor)
		if !ok {
			return
		}
		unchecked--
		if rec.diskBlocks != 0 && z.dropRecordIfDeleted(rec.key) {
			budget = filesAfterDeletedFile
		}
	}
}

// dropRecordIfDeleted reports whether a key's file is missing, and if so removes its record.
func (z *Zone) dropRecordIfDeleted(key Key) bool {
	var st syscall.Stat_t
	if z.statFile(&key, &st) != syscall.ENOENT {
		return false
	}
	z.dropRecordIfFileMissing(key)
	return true
}

// indexCursor is a position in the records of all shards.
type indexCursor struct{ shard, record int }

// nextRecord moves the cursor to the next record in use, wrapping around, and returns a copy. ok is false if the index
// is empty.
func (z *Zone) nextRecord(c *indexCursor) (rec indexRecord, ok bool) {
	for range len(z.indexShards) + 1 {
		s := &z.indexShards[c.shard]
		s.mu.Lock()
		for c.record++; c.record < len(s.records); c.record++ {
			rec = s.records[c.record]
			if rec.key != (Key{}) {
				s.mu.Unlock()
				return rec, true
			}
		}
		s.mu.Unlock()
		*c = indexCursor{shard: (c.shard + 1) % len(z.indexShards)}
	}
	return rec, false
}

// openFileKeys returns the keys of the entries that keep a file open.
func (z *Zone) openFileKeys() (keys []Key) {
	for i := range z.indexShards {
		s := &z.indexShards[i]
		s.mu.Lock()
		for _, e := range s.openEntries.entries {
			if e != nil && e.body.file != nil {
				keys = append(keys, e.key)
			}
		}
		s.mu.Unlock()
	}
	return keys
}
