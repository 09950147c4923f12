package store

import (
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"syscall"
)

// openRequest describes the entry that Zone.open should load.
type openRequest struct {
	key         Key
	keyText     []byte
	now         int64
	removals    uint64 // the shard's count before the file was opened
	fingerprint uint64 // a file with this fingerprint needs no body check
}

func bodySum(p []byte) uint32 { return crc32.Checksum(p, castagnoli()) }

// open opens and verifies a key's file, and keeps it open for later requests.
func (z *Zone) open(req openRequest) *Entry {
	path := z.filePath(req.key)
	purged := z.purges.active()
	f, err := z.sys.Open(path)
	if isOutOfFDs(err) {
		z.closeIdleFiles()
		f, err = z.sys.Open(path)
	}
	if err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			z.dropMissing(req.key)
		} else {
			z.diskErrors.report(z, opOpen, err)
		}
		return nil
	}
	z.diskErrors.markRecovered(z, opOpen)
	e, size, err := z.readEntry(f, &req)
	if err == nil {
		z.admit(e, &req, size)
		// Check two snapshots of the purge rules: a rule that was active before the open may have ended since, and one
		// added before admit shows up in the second. A later rule finds the entry in the live set.
		if !purged.matches(e) && !z.purges.active().matches(e) {
			return e
		}
		_, _ = z.removeFile(req.key, e.fingerprint) // errors are logged, and the rule stays active
		e.Release()
		return nil
	}
	z.rejectFile(f, req.key, err)
	return nil
}

// rejectFile closes a file that could not be loaded and handles the cause.
func (z *Zone) rejectFile(f *os.File, key Key, cause error) {
	fingerprint := uint64(0)
	if info, err := f.Stat(); err == nil {
		fingerprint = fileFingerprint(info)
	}
	_ = f.Close() // read-only
	switch {
	case errors.Is(cause, errKeyCollision):
	case errors.Is(cause, errNotCacheFile), errors.Is(cause, errNewerFormat): // the file stays until a response for its key replaces it
		z.dropMissing(key)
	case isCorruption(cause):
		z.removeCorrupt(key, fingerprint, cause)
	default:
		z.diskErrors.report(z, opRead, cause)
	}
}

// errKeyCollision means that two key texts have the same hash. It is not a disk error.
var errKeyCollision = errors.New("the file of another key")

// isOutOfFDs reports whether err means that file descriptors are exhausted.
func isOutOfFDs(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// readEntry verifies a file and returns an entry that owns it.
func (z *Zone) readEntry(f *os.File, req *openRequest) (e *Entry, size int64, err error) {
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
	if !h.matchesKeyText(req.keyText) {
		return nil, 0, errKeyCollision
	}
	fingerprint := fileFingerprint(info)
	if fingerprint != req.fingerprint {
		buf := z.getBuffer()
		err = verifyBody(f, &h, buf[:])
		z.buffers.Put(buf)
		if err != nil {
			return nil, 0, err
		}
	}
	b := newBody(nil, f)
	b.offset, b.length = h.bodyOffset, h.bodyLen
	e = &Entry{key: req.key, keyText: h.keyText, meta: h.meta, body: b, fingerprint: fingerprint, slot: slotInfo{
		size: h.slotSize, sequence: h.sequence, written: h.written, bodySum: h.bodySum,
	}, hits: 1}
	e.refs.Store(1)
	return e, info.Size(), nil
}

// reopen reloads a live entry whose file was modified externally. It consumes the caller's reference to e.
func (z *Zone) reopen(e *Entry, now int64) *Entry {
	z.markUnverified(e)
	s, _ := z.locate(&e.key)
	s.mu.Lock()
	removed := s.removals
	s.mu.Unlock()
	reopened := z.open(openRequest{key: e.key, keyText: e.keyText, now: now, removals: removed})
	e.Release()
	return reopened
}

func (z *Zone) getBuffer() *[copyBufferSize]byte {
	if buf, ok := z.buffers.Get().(*[copyBufferSize]byte); ok {
		return buf
	}
	return new([copyBufferSize]byte)
}

// admit makes a newly opened entry live for later requests. If the file may have been removed or replaced in the
// meantime, the entry serves only the current request.
func (z *Zone) admit(e *Entry, req *openRequest, size int64) {
	z.evictIfIndexFull(&req.key)
	s, hash := z.locate(&req.key)
	s.mu.Lock()
	known := s.find(&req.key, hash)
	same := s.removals == req.removals
	if known != 0 && s.records[known].fingerprint != 0 {
		same = s.records[known].fingerprint == e.fingerprint
	}
	if !same {
		s.mu.Unlock()
		return
	}
	rec := &s.records[z.findOrInsert(s, &req.key, hash, uint32(req.now))]
	rec.fingerprint, rec.owned = e.fingerprint, true
	z.setFileSize(rec, size)
	old := z.setLive(s, rec, e)
	s.mu.Unlock()
	if old != nil {
		old.Release()
	}
	z.trimLive(&req.key)
}

// dropMissing removes the record of a file that is missing or is not a cache file.
func (z *Zone) dropMissing(key Key) {
	mu := z.lockPath(&key)
	defer mu.Unlock()
	if ours, err := z.isCacheFile(z.filePath(key)); ours || err != nil {
		return
	}
	s, hash := z.locate(&key)
	var e *Entry
	s.mu.Lock()
	if i := s.find(&key, hash); i != 0 && s.records[i].blocks != 0 {
		e = z.dropRecord(s, i, hash)
	}
	s.mu.Unlock()
	if e != nil {
		e.Release()
	}
}

// removeCorrupt removes a corrupt file and logs it.
func (z *Zone) removeCorrupt(key Key, fingerprint uint64, cause error) {
	if removed, err := z.removeFile(key, fingerprint); removed || err != nil {
		z.logf(levelCorruption, "cache file %q is of no use: %v", z.filePath(key), cause)
	}
}
