package store

import (
	"errors"
	"io/fs"
)

// Update replaces an entry's metadata, as after a revalidation, and returns the new entry. The caller must release both
// it and e. The body is rewritten only if the header outgrows its slot.
//
// If the file cannot be written, the new metadata lasts only while the entry stays live. If e was replaced, or purged
// after the upstream request began, only the caller sees the new metadata.
func (z *Zone) Update(e *Entry, m Meta, pending *Pending) *Entry {
	m.cloneSlices()
	next := &Entry{key: e.key, keyText: e.keyText, meta: m, slot: e.slot, body: e.body, fingerprint: e.fingerprint, hits: e.hitCount(z)}
	next.body.refs.Add(1)
	next.refs.Store(1)
	next.slot.sequence++
	next.slot.written = z.nextTimestamp()
	pending.setKey(e.key)
	switch {
	case z.purges.active().matches(e): // the purger removes the file; a later rule finds pending
		z.markUnverified(e)
	case m.size() > e.slot.size:
		z.rewriteFile(e, next, pending)
	default:
		z.updateInPlace(e, next, pending)
	}
	return next
}

// writeResult is the outcome of writing a header slot.
type writeResult uint8

const (
	slotWritten     writeResult = iota
	slotWriteFailed             // disk error
	slotObsolete                // the file was replaced, removed or purged
)

// updateInPlace writes next's header into e's file and publishes next.
func (z *Zone) updateInPlace(e, next *Entry, pending *Pending) {
	mu := z.lockPath(&e.key)
	result := slotObsolete
	if !pending.Purged() {
		result = z.writeSlot(next)
	}
	switch result {
	case slotWritten:
		z.publishUpdated(next)
	case slotWriteFailed:
		next.slot = e.slot // the next write reuses the torn slot
		z.replaceLive(e, next)
	case slotObsolete:
		z.markUnverified(e)
	}
	mu.Unlock()
	z.trimLive(&e.key)
}

// publishUpdated makes an entry live after its header was written. The path lock must be held.
func (z *Zone) publishUpdated(next *Entry) {
	s, hash := z.locate(&next.key)
	var old *Entry
	s.mu.Lock()
	if i := s.find(&next.key, hash); i != 0 {
		s.records[i].fingerprint = next.fingerprint
		old = z.setLive(s, &s.records[i], next)
	}
	s.mu.Unlock()
	if old != nil {
		old.Release()
	}
}

// hitCount returns e.hits, read under the shard's lock.
func (e *Entry) hitCount(z *Zone) uint8 {
	s, _ := z.locate(&e.key)
	s.mu.Lock()
	defer s.mu.Unlock()
	return e.hits
}

// writeSlot writes e's header over the older slot of its file. The path lock must be held.
func (z *Zone) writeSlot(e *Entry) writeResult {
	f, err := z.sys.OpenReadWrite(z.filePath(e.key))
	if errors.Is(err, fs.ErrNotExist) {
		return slotObsolete
	}
	if err != nil {
		z.diskErrors.report(z, opWrite, err)
		return slotWriteFailed
	}
	defer func() { _ = f.Close() }() // WriteAt has reported any error
	info, err := f.Stat()
	if err != nil || fileFingerprint(info) != e.fingerprint {
		return slotObsolete
	}
	h := header{keyText: e.keyText, slotSize: e.slot.size, meta: e.meta, bodyLen: e.body.length, bodySum: e.slot.bodySum,
		sequence: e.slot.sequence, written: e.slot.written}
	h.bodyOffset = int64(prologueSize + len(h.keyText) + 2*h.slotSize)
	prologue := h.appendPrologue(nil)
	slot := h.appendSlot(nil, prologueSum(prologue, h.keyText))
	// Sequence number 1 uses the first slot.
	at := len(prologue) + int((h.sequence+1)&1)*h.slotSize
	err = z.sys.WriteAt(f, slot, int64(at))
	if info, statErr := f.Stat(); statErr == nil {
		e.fingerprint = fileFingerprint(info)
	}
	if err != nil {
		z.diskErrors.report(z, opWrite, err)
		return slotWriteFailed
	}
	z.diskErrors.markRecovered(z, opWrite)
	return slotWritten
}

// rewriteFile writes a new file with next's header and e's body.
func (z *Zone) rewriteFile(e, next *Entry, pending *Pending) {
	f, err := z.Begin(FillOptions{Key: e.key, KeyText: e.keyText, Meta: next.meta, Length: e.body.length, Pending: pending})
	if err == nil {
		f.replaces = e.fingerprint
		if err = z.copyBody(f, e); err == nil {
			err = f.Commit()
		} else {
			f.Abort()
		}
	}
	switch {
	case errors.Is(err, ErrPurged): // or replaced
		z.markUnverified(e)
	case err != nil: // disk errors are already logged
		next.slot = e.slot
		z.replaceLive(e, next)
	}
}

// copyBody writes e's body to f.
func (z *Zone) copyBody(f *Fill, e *Entry) error {
	if mem, ok := e.Bytes(); ok {
		_, err := f.Write(mem)
		return err
	}
	buf := z.getBuffer()
	defer z.buffers.Put(buf)
	for at := int64(0); at < e.body.length; {
		n, err := e.body.file.ReadAt(buf[:min(copyBufferSize, e.body.length-at)], e.body.offset+at)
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
