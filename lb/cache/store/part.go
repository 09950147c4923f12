package store

import (
	"bytes"
	"crypto/md5"
)

// partKeyPrefix starts the keys of partial responses, so that the index can tell them from other variants without
// opening a file. A variant that has the prefix by chance is opened and then skipped.
const partKeyPrefix = "pt"

// Part returns the key of a partial response, given a digest that identifies it. Parts are stored and purged like
// variants.
func (k Key) Part(digest [md5.Size]byte) Key {
	k = k.Variant(digest)
	copy(k[:], partKeyPrefix)
	return k
}

// Parts returns the keys of all indexed parts of a response.
func (z *Zone) Parts(mainKey Key) (keys []Key) {
	s, hash := z.locate(&mainKey)
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := *s.bucket(hash); i != 0; i = s.records[i].next {
		if r := &s.records[i]; r.blocks != 0 && r.key.group() == mainKey.group() && bytes.HasPrefix(r.key[:], []byte(partKeyPrefix)) {
			keys = append(keys, r.key)
		}
	}
	return keys
}

// Peek returns an entry's metadata and body length without reading the body. m is nil if there is no such entry.
func (z *Zone) Peek(key Key, keyText []byte) (m *Meta, length int64) {
	s, hash := z.locate(&key)
	s.mu.Lock()
	if i := s.find(&key, hash); i != 0 && s.records[i].liveIndex != 0 {
		e := s.live.entries[s.records[i].liveIndex]
		s.mu.Unlock()
		return &e.meta, e.body.length
	}
	s.mu.Unlock()
	f, err := z.sys.Open(z.filePath(key))
	if err != nil {
		return nil, 0
	}
	defer func() { _ = f.Close() }() // read-only
	info, err := f.Stat()
	if err != nil {
		return nil, 0
	}
	h, err := readHeader(f, info.Size())
	if err != nil || !h.matchesKeyText(keyText) {
		return nil, 0
	}
	return &h.meta, h.bodyLen
}

// RemovePart removes the entry with exactly this key.
func (z *Zone) RemovePart(key Key) { _, _ = z.removeFile(key, 0) } // errors are logged

// CommitPart stores the received prefix of a truncated body under a different key and metadata. Readers still see the
// fill as aborted.
func (f *Fill) CommitPart(key Key, m Meta) error {
	f.finish(fillAborted)
	if m.cloneSlices(); f.err == nil && m.size() > f.header.slotSize {
		f.err = ErrTooLarge
	}
	if f.err == nil {
		f.key, f.header.meta = key, m
		f.pending.setKey(key)
		if f.file != nil { // free the preallocated space; if this fails, eviction frees it later
			_ = f.file.file.Truncate(f.header.bodyOffset + f.size)
		}
		f.err = f.writeFile()
	}
	f.cleanup()
	if f.err == nil {
		f.zone.wakeManager()
	}
	return f.err
}
