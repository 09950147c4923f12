package store

import (
	"os"
	"sync/atomic"
)

// Entry is an immutable, reference-counted stored response; an update creates a new Entry. It stays readable until
// Release, whatever happens to its file. It is safe for concurrent use.
type Entry struct {
	key             Key
	keyText         []byte
	meta            Meta
	headerSlot      headerSlotInfo
	body            *entryBody
	fileFingerprint uint64 // hash of the cache file's identity, size and modification time when this entry last checked or wrote it
	refs            atomic.Int32
	pathCheckedAt   atomic.Int64 // when the file was last found at its path, in Unix seconds

	// While the entry is in an index shard's openEntrySet, that shard's lock guards the fields below.
	indexInOpenEntrySet uint32 // index into openEntrySet.entries
	hits                uint8
	lruNewer, lruOlder  *Entry
}

// headerSlotInfo describes which of the two header slots of a cache file holds an entry's current metadata.
type headerSlotInfo struct {
	size         int
	sequence     uint64
	writtenAt    int64 // when the metadata was written, in Unix nanoseconds
	bodyChecksum uint32
}

// entryBody is the body of one cache file. An entry shares it with the entries that revalidation derives from it.
type entryBody struct {
	inMemory   []byte   // the whole body, if file is nil
	file       *os.File // the open cache file, in which the body starts at fileOffset
	fileOffset int64
	length     int64
	refs       atomic.Int32
}

func newBody(mem []byte, file *os.File) *entryBody {
	b := &entryBody{inMemory: mem, file: file}
	b.refs.Store(1)
	return b
}

func (b *entryBody) release() {
	if b.refs.Add(-1) == 0 && b.file != nil {
		_ = b.file.Close() // the file is only read, so a Close error does not matter
	}
}

// Meta returns the response's metadata. The caller must not modify it.
func (e *Entry) Meta() *Meta { return &e.meta }

// Len returns the length of the body.
func (e *Entry) Len() int64 { return e.body.length }

// Bytes returns the body of an in-memory entry. The slice is read-only and valid until Release. If ok is false, use
// File.
func (e *Entry) Bytes() (p []byte, ok bool) {
	return e.body.inMemory, e.body.file == nil
}

// File returns the open file of an entry that is not in memory, and the offset of the body. The file is shared, so only
// positional reads and sendfile with an offset are allowed.
func (e *Entry) File() (f *os.File, offset int64) {
	return e.body.file, e.body.fileOffset
}

// Release drops the reference returned by a Zone method.
func (e *Entry) Release() {
	if e.refs.Add(-1) == 0 {
		e.body.release()
	}
}

// retain adds a reference. At least one must already exist.
func (e *Entry) retain() *Entry {
	e.refs.Add(1)
	return e
}

// memorySize returns the bytes that the entry counts against the zone's memory limit while it is kept open for reuse.
func (e *Entry) memorySize() int64 {
	return int64(len(e.body.inMemory)+len(e.keyText)+len(e.meta.Header)+len(e.meta.Vary)+len(e.meta.ETag)) + 512
}
