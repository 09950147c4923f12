package store

import (
	"os"
	"sync/atomic"
	"syscall"
)

// Entry is an immutable, reference-counted stored response; an update creates a new Entry. It stays readable until
// Release, whatever happens to its file. It is safe for concurrent use.
type Entry struct {
	key         Key
	keyText     []byte
	meta        Meta
	slot        slotInfo
	body        *body
	fingerprint uint64 // of the file when this entry last checked or wrote it
	refs        atomic.Int32

	// Guarded by the shard's lock while the entry is live.
	liveIndex    uint32 // index into liveSet.entries
	hits         uint8
	newer, older *Entry
}

// slotInfo describes the header slot that an entry uses in its file.
type slotInfo struct {
	size     int
	sequence uint64
	written  int64 // Unix nanoseconds
	bodySum  uint32
}

// body is the body of one cache file. An entry shares it with the entries that revalidation derives from it.
type body struct {
	mem    []byte   // the whole body, if file is nil
	file   *os.File // the body starts at offset
	offset int64
	length int64
	refs   atomic.Int32
}

func newBody(mem []byte, file *os.File) *body {
	b := &body{mem: mem, file: file}
	b.refs.Store(1)
	return b
}

func (b *body) release() {
	if b.refs.Add(-1) == 0 && b.file != nil {
		_ = b.file.Close() // read-only
	}
}

// Key returns the entry's key.
func (e *Entry) Key() Key { return e.key }

// KeyText returns the unhashed key. The caller must not modify it.
func (e *Entry) KeyText() []byte { return e.keyText }

// Meta returns the response's metadata. The caller must not modify it.
func (e *Entry) Meta() *Meta { return &e.meta }

// Len returns the length of the body.
func (e *Entry) Len() int64 { return e.body.length }

// Bytes returns the body of an in-memory entry. The slice is read-only and valid until Release. If ok is false, use
// File.
func (e *Entry) Bytes() (p []byte, ok bool) {
	return e.body.mem, e.body.file == nil
}

// File returns the open file of an entry that is not in memory, and the offset of the body. The file is shared, so only
// positional reads and sendfile with an offset are allowed.
func (e *Entry) File() (f *os.File, offset int64) {
	return e.body.file, e.body.offset
}

// fileChanged reports whether the file was modified since it was verified. It is always false for an in-memory entry.
func (e *Entry) fileChanged() bool {
	if e.body.file == nil {
		return false
	}
	var st syscall.Stat_t
	return syscall.Fstat(int(e.body.file.Fd()), &st) != nil || statFingerprint(&st) != e.fingerprint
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

// memorySize returns the bytes that a live entry counts against the zone's memory limit.
func (e *Entry) memorySize() int64 {
	return int64(len(e.body.mem)+len(e.keyText)+len(e.meta.Header)+len(e.meta.Vary)+len(e.meta.ETag)) + 512
}
