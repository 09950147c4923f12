package store

import (
	"errors"
	"io/fs"
)

// UpdateMeta replaces an entry's metadata, as after a revalidation, and returns the new entry. The caller must release
// both it and e. The body is rewritten only if the header outgrows its slot.
//
// If the file cannot be written, the new metadata lasts only while the entry stays open. If e was replaced, or purged
// after the upstream request began, only the caller sees the new metadata.
func (z *Zone) UpdateMeta(e *Entry, m Meta, pending *PendingFetch) *Entry {
	m.cloneSlices()
	next := &Entry{key: e.key, keyText: e.keyText, meta: m, headerSlot: e.headerSlot, body: e.body, fileFingerprint: e.fileFingerprint, hits: e.hitCount(z)}
	next.body.refs.Add(1)
	next.refs.Store(1)
	next.headerSlot.sequence++
	next.headerSlot.writtenAt = z.nextUniqueUnixNano()
	pending.setKey(e.key)
	switch {
	case z.prefixPurges.active().matches(e): // a prefix purge matches e, so its file will be removed; a later purge is detected through the pending argument
		z.closeChangedEntry(e)
	case m.encodedSize() > e.headerSlot.size:
		z.rewriteFile(e, next, pending)
	default:
		z.updateInPlace(e, next, pending)
	}
	return next
}

// headerSlotWriteResult is the outcome of writing a header slot.
type headerSlotWriteResult uint8

const (
	headerSlotWritten     headerSlotWriteResult = iota
	headerSlotWriteFailed                       // disk error
	headerSlotFileGone                          // the file was replaced, removed or purged
)

// updateInPlace writes the header of next, the updated entry, into e's cache file, and makes Get return next.
func (z *Zone) updateInPlace(e, next *Entry, pending *PendingFetch) {
	mu := z.lockPath(&e.key)
	result := headerSlotFileGone
	if !pending.Purged() {
		result = z.writeHeaderSlot(next)
	}
	switch result {
	case headerSlotWritten:
		z.publishUpdatedEntry(next)
	case headerSlotWriteFailed:
		next.headerSlot = e.headerSlot // keep the old header sequence number, so that the next update overwrites the half-written header slot
		z.replaceOpenEntry(e, next)
	case headerSlotFileGone:
		z.closeChangedEntry(e)
	}
	mu.Unlock()
	z.trimOpenEntries(&e.key)
}

// publishUpdatedEntry makes next the open entry that Get returns, after its header was written. The path lock must be held.
func (z *Zone) publishUpdatedEntry(next *Entry) {
	s, hash := z.shardAndHash(&next.key)
	var old *Entry
	s.mu.Lock()
	if i := s.find(&next.key, hash); i != 0 {
		s.records[i].verifiedFileFingerprint = next.fileFingerprint
		old = z.setOpenEntry(s, &s.records[i], next)
	}
	s.unlockAndReleaseEntry(old)
}

// hitCount returns e.hits, read under the shard's lock.
func (e *Entry) hitCount(z *Zone) uint8 {
	s, _ := z.shardAndHash(&e.key)
	s.mu.Lock()
	defer s.mu.Unlock()
	return e.hits
}

// writeHeaderSlot writes e's header over the older of the two header slots in its file. The path lock must be held.
func (z *Zone) writeHeaderSlot(e *Entry) headerSlotWriteResult {
	f, err := z.fsys.OpenReadWrite(z.filePath(e.key))
	if errors.Is(err, fs.ErrNotExist) {
		return headerSlotFileGone
	}
	if err != nil {
		z.diskErrors.report(z, opWrite, err)
		return headerSlotWriteFailed
	}
	defer func() { _ = f.Close() }() // ignore the Close error: WriteAt has already reported any write failure
	info, err := f.Stat()
	if err != nil || fileFingerprint(info) != e.fileFingerprint {
		return headerSlotFileGone
	}
	h := fileHeader{keyText: e.keyText, slotSize: e.headerSlot.size, meta: e.meta, bodyLen: e.body.length, bodyChecksum: e.headerSlot.bodyChecksum,
		slotSequence: e.headerSlot.sequence, writtenAt: e.headerSlot.writtenAt}
	h.bodyOffset = int64(filePrologueSize + len(h.keyText) + 2*h.slotSize)
	prologue := h.appendPrologue(nil)
	slot := h.appendSlot(nil, prologueChecksum(prologue, h.keyText))
	// A file has two header slots: odd sequence numbers use the first, even ones the second.
	at := len(prologue) + int((h.slotSequence+1)&1)*h.slotSize
	err = z.fsys.WriteAt(f, slot, int64(at))
	if info, statErr := f.Stat(); statErr == nil {
		e.fileFingerprint = fileFingerprint(info)
	}
	if err != nil {
		z.diskErrors.report(z, opWrite, err)
		return headerSlotWriteFailed
	}
	z.diskErrors.markRecovered(z, opWrite)
	return headerSlotWritten
}

// rewriteFile writes a new file with next's header and e's body.
func (z *Zone) rewriteFile(e, next *Entry, pending *PendingFetch) {
	f, err := z.BeginFill(FillOptions{Key: e.key, KeyText: e.keyText, Meta: next.meta, Length: e.body.length, PendingFetch: pending})
	if err == nil {
		f.replacedFileFingerprint = e.fileFingerprint
		err = z.copyBody(f, e)
		if err == nil {
			err = f.Commit()
		} else {
			f.Abort()
		}
	}
	switch {
	case errors.Is(err, ErrPurged): // the key was purged, or its file was replaced in the meantime
		z.closeChangedEntry(e)
	case err != nil: // disk errors are already logged
		next.headerSlot = e.headerSlot
		z.replaceOpenEntry(e, next)
	}
}

func (z *Zone) copyBody(f *Fill, e *Entry) error {
	if mem, ok := e.Bytes(); ok {
		_, err := f.Write(mem)
		return err
	}
	buf := z.getBuffer()
	defer z.copyBufferPool.Put(buf)
	for at := int64(0); at < e.body.length; {
		n, err := e.body.file.ReadAt(buf[:min(copyBufferSize, e.body.length-at)], e.body.fileOffset+at)
		if n == 0 {
			z.diskErrors.report(z, opRead, err)
			return err
		}
		if _, err := f.Write(buf[:n]); err != nil {
			return err
		}
		at += int64(n)
	}
	return nil
}
