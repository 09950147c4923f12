package store

import (
	"bytes"
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"syscall"
)

// openEntryParams describes the entry that Zone.openEntry should load.
type openEntryParams struct {
	key                     Key
	keyText                 []byte
	now                     int64
	shardRemovalsBeforeOpen uint64 // indexShard.numRecordsRemoved before the file was opened, to detect a concurrent removal
	verifiedFileFingerprint uint64 // if the cache file still has this fingerprint, its body checksum need not be verified again
}

func checksumBody(p []byte) uint32 { return crc32.Checksum(p, castagnoli()) }

// openEntry opens and verifies a key's file, and keeps it open for later requests.
func (z *Zone) openEntry(req openEntryParams) *Entry {
	path := z.filePath(req.key)
	purged := z.prefixPurges.active()
	f, err := z.fsys.Open(path)
	if isOutOfFDs(err) {
		z.closeIdleFiles()
		f, err = z.fsys.Open(path)
	}
	if err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			z.dropRecordIfFileMissing(req.key)
		} else {
			z.diskErrors.report(z, opOpen, err)
		}
		return nil
	}
	z.diskErrors.markRecovered(z, opOpen)
	e, size, err := z.readEntry(f, &req)
	if err == nil {
		z.registerOpenEntry(e, &req, size)
		// Check e against both the prefix purges that were active before its file was opened and the current ones,
		// since one may have ended or begun in between. A later purge will find e among the shard's open entries.
		if !purged.matches(e) && !z.prefixPurges.active().matches(e) {
			return e
		}
		_, _ = z.removeFile(req.key, e.fileFingerprint) // errors are logged; if removal fails, the purge rule still hides the entry
		e.Release()
		return nil
	}
	z.closeUnreadableFile(f, req.key, err)
	return nil
}

// closeUnreadableFile closes a file that could not be loaded and handles the cause.
func (z *Zone) closeUnreadableFile(f *os.File, key Key, cause error) {
	fingerprint := uint64(0)
	if info, err := f.Stat(); err == nil {
		fingerprint = fileFingerprint(info)
	}
	_ = f.Close() // the file was only read, so a Close error does not matter
	switch {
	case errors.Is(cause, errKeyCollision):
	case errors.Is(cause, errNotCacheFile), errors.Is(cause, errNewerFormat): // forget the file but leave it on disk until a response for its key replaces it
		z.dropRecordIfFileMissing(key)
	case isCorruption(cause):
		z.removeCorrupt(key, fingerprint, cause)
	default:
		z.diskErrors.report(z, opRead, cause)
	}
}

// errKeyCollision means that two key texts have the same hash. It is not a disk error.
var errKeyCollision = errors.New("cache file belongs to a different key")

// isOutOfFDs reports whether err means that file descriptors are exhausted.
func isOutOfFDs(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// readEntry verifies a file and returns an entry that owns it.
func (z *Zone) readEntry(f *os.File, req *openEntryParams) (e *Entry, size int64, err error) {
	info, err := f.Stat()
	if err != nil {
		return nil, 0, err
	}
	if !info.Mode().IsRegular() {
		return nil, 0, errNotCacheFile
	}
	h, err := readHeader(f, info.Size())
	if err != nil {
		return nil, 0, err
	}
	if !bytes.Equal(h.keyText, req.keyText) {
		return nil, 0, errKeyCollision
	}
	fingerprint := fileFingerprint(info)
	if fingerprint != req.verifiedFileFingerprint {
		buf := z.getBuffer()
		err = verifyBody(f, &h, buf[:])
		z.copyBufferPool.Put(buf)
		if err != nil {
			return nil, 0, err
		}
	}
	b := newBody(nil, f)
	b.fileOffset = h.bodyOffset
	b.length = h.bodyLen
	e = &Entry{key: req.key, keyText: h.keyText, meta: h.meta, body: b, fileFingerprint: fingerprint, headerSlot: headerSlotInfo{
		size: h.slotSize, sequence: h.slotSequence, writtenAt: h.writtenAt, bodyChecksum: h.bodyChecksum,
	}, hits: 1}
	e.refs.Store(1)
	e.pathCheckedAt.Store(req.now)
	return e, info.Size(), nil
}

// reopen reloads an open entry whose file was modified externally. It consumes the caller's reference to e.
func (z *Zone) reopen(e *Entry, now int64) *Entry {
	z.closeChangedEntry(e)
	s, _ := z.shardAndHash(&e.key)
	s.mu.Lock()
	removed := s.numRecordsRemoved
	s.mu.Unlock()
	reopened := z.openEntry(openEntryParams{key: e.key, keyText: e.keyText, now: now, shardRemovalsBeforeOpen: removed})
	e.Release()
	return reopened
}

func (z *Zone) getBuffer() *[copyBufferSize]byte {
	if buf, ok := z.copyBufferPool.Get().(*[copyBufferSize]byte); ok {
		return buf
	}
	return new([copyBufferSize]byte)
}

// registerOpenEntry keeps a newly opened entry for later requests. If the file may have been removed or replaced in the
// meantime, the entry serves only the current request.
func (z *Zone) registerOpenEntry(e *Entry, req *openEntryParams, size int64) {
	z.evictIfIndexFull(&req.key)
	s, hash := z.shardAndHash(&req.key)
	s.mu.Lock()
	known := s.find(&req.key, hash)
	same := s.numRecordsRemoved == req.shardRemovalsBeforeOpen
	if known != 0 && s.records[known].verifiedFileFingerprint != 0 {
		same = s.records[known].verifiedFileFingerprint == e.fileFingerprint
	}
	if !same {
		s.mu.Unlock()
		return
	}
	rec := &s.records[z.findOrInsert(s, &req.key, hash, uint32(req.now))]
	rec.verifiedFileFingerprint = e.fileFingerprint
	rec.isKnownCacheFile = true
	z.setFileSize(rec, size)
	old := z.setOpenEntry(s, rec, e)
	s.unlockAndReleaseEntry(old)
	z.trimOpenEntries(&req.key)
}

// dropRecordIfFileMissing removes the record of a file that is missing or is not a cache file.
func (z *Zone) dropRecordIfFileMissing(key Key) {
	mu := z.lockPath(&key)
	defer mu.Unlock()
	if ours, err := z.isCacheFile(z.filePath(key)); ours || err != nil {
		return
	}
	s, hash := z.shardAndHash(&key)
	var e *Entry
	s.mu.Lock()
	if i := s.find(&key, hash); i != 0 && s.records[i].diskBlocks != 0 {
		e = z.dropRecord(s, i, hash)
	}
	s.unlockAndReleaseEntry(e)
}

func (z *Zone) removeCorrupt(key Key, fingerprint uint64, cause error) {
	if removed, err := z.removeFile(key, fingerprint); removed || err != nil {
		z.logf(logLevelCorruption, "ignoring invalid cache file %q: %v", z.filePath(key), cause)
	}
}
