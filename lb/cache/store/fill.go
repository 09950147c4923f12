package store

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"sync"
)

// Errors of a Fill. Retrying with the same response does not help.
var (
	// ErrTooLarge means that the key or headers exceed the format's limits, or the body exceeds max_size.
	ErrTooLarge = errors.New("too large to be cached")
	// ErrLength means that the body length differs from the declared length.
	ErrLength = errors.New("the body broke off")
	// ErrAborted is returned to the readers of an aborted fill.
	ErrAborted = errors.New("the reply was not completed")
	// ErrPurged means that the key was purged while the response was in flight.
	ErrPurged = errors.New("purged while it arrived")
)

// FillOptions describe a response before its body arrives.
type FillOptions struct {
	Key     Key
	KeyText []byte // copied
	Meta    Meta   // its slices are copied
	Length  int64  // body length, or -1 if unknown
	// Pending is the registration made before the upstream request. The caller ends it after the fill. If it is nil,
	// purges see the fill only from Begin on.
	Pending *Pending
}

// Fill is an entry being written. One goroutine calls Write and then either Commit or Abort. Any goroutine may call
// Reader.
type Fill struct {
	zone        *Zone
	key         Key
	header      header
	pending     *Pending
	ownsPending bool // the fill must end pending
	length      int64
	tempPath    string // empty once the file is renamed or removed
	file        *body  // nil until the file is created
	checksum    uint32
	err         error // write error; the body is no longer stored
	// replaces is the fingerprint of the only file that this fill may replace, or 0 for any.
	replaces uint64

	mu           sync.Mutex // guards the fields below; never held across system calls
	mem          []byte     // the body from memOffset on, until it spills to a file
	memOffset    int64
	readableFile *body // set once the file holds the data that readers need
	memFallback  bool  // the disk failed; readers are served from mem
	size         int64
	state        fillState
	readers      []*FillReader
}

type fillState uint8

const (
	fillActive fillState = iota
	fillComplete
	fillAborted
)

// Begin starts an entry that replaces the key's current one on Commit. It returns one of the errors above, or a disk
// error that the zone has logged.
func (z *Zone) Begin(o FillOptions) (*Fill, error) {
	limit := z.conf.Load().MaxSize
	if !o.Meta.withinLimits(o.KeyText) || limit > 0 && o.Length > limit {
		return nil, ErrTooLarge
	}
	f := &Fill{zone: z, key: o.Key, pending: o.Pending, length: o.Length}
	f.header = header{keyText: append([]byte(nil), o.KeyText...), meta: o.Meta}
	f.header.meta.cloneSlices()
	f.header.computeLayout()
	if f.pending != nil {
		f.pending.setKey(o.Key)
		if f.pending.Purged() {
			return nil, ErrPurged
		}
	}
	if o.Length > maxSmallBody {
		if err := f.createTempFile(); err != nil {
			return nil, err
		}
		if err := z.sys.Preallocate(f.file.file, f.header.bodyOffset+o.Length); err != nil {
			f.removeTempFile()
			z.diskErrors.report(z, opWrite, err)
			return nil, err
		}
	} else {
		f.mem = make([]byte, 0, max(o.Length, 0))
	}
	if f.pending == nil {
		f.pending, f.ownsPending = z.AddPending(o.Key, o.KeyText), true
	}
	return f, nil
}

// Meta returns the metadata passed to Begin. The caller must not modify it.
func (f *Fill) Meta() *Meta { return &f.header.meta }

// Key returns the key under which the entry will be stored.
func (f *Fill) Key() Key { return f.key }

// Length returns the declared length of the body, or -1.
func (f *Fill) Length() int64 { return f.length }

func (f *Fill) createTempFile() error {
	z := f.zone
	var file *os.File
	var temp string
	err := z.withDirs(f.key, func() (err error) {
		file, temp, err = z.createTemp(func() string { return z.tempName(f.key) })
		return err
	})
	if err != nil {
		z.diskErrors.report(z, opWrite, err)
		return err
	}
	b := newBody(nil, file)
	b.offset = f.header.bodyOffset
	f.file, f.tempPath = b, temp
	return nil
}

// Write appends to the body. An error means that the body will be neither stored nor read. If the disk fails, existing
// readers are served the rest from memory, up to maxMemFallback bytes.
func (f *Fill) Write(p []byte) (int, error) {
	if f.err == nil {
		f.err = f.write(p)
		if f.err == nil {
			return len(p), nil
		}
	}
	if f.bufferForReaders(p) {
		return len(p), nil
	}
	f.finish(fillAborted)
	return 0, f.err
}

// maxMemFallback limits the memory that one body uses after a disk error.
const maxMemFallback = 16 << 20

// bufferForReaders keeps a chunk that could not be written in memory, and reports whether it did.
func (f *Fill) bufferForReaders(p []byte) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == ErrLength || f.state != fillActive || len(f.readers) == 0 || len(f.mem)+len(p) > maxMemFallback {
		return false
	}
	if !f.memFallback && f.readableFile != nil {
		f.memOffset = f.size
	}
	f.memFallback = true
	f.mem = append(f.mem, p...)
	f.advance(len(p))
	return true
}

func (f *Fill) write(p []byte) error {
	if f.length >= 0 && f.size+int64(len(p)) > f.length {
		return ErrLength
	}
	f.checksum = crc32.Update(f.checksum, castagnoli(), p)
	if f.file == nil && len(f.mem)+len(p) <= maxSmallBody {
		f.mu.Lock()
		f.mem = append(f.mem, p...)
		f.advance(len(p))
		f.mu.Unlock()
		return nil
	}
	if err := f.spill(); err != nil {
		return err
	}
	if err := f.writeAt(p, f.header.bodyOffset+f.size); err != nil {
		return err
	}
	f.mu.Lock()
	f.readableFile, f.mem = f.file, nil
	f.advance(len(p))
	f.mu.Unlock()
	return nil
}

// spill moves the buffered body to a temporary file.
func (f *Fill) spill() error {
	if f.file != nil {
		return nil
	}
	if err := f.createTempFile(); err != nil {
		return err
	}
	return f.writeAt(f.mem, f.header.bodyOffset)
}

func (f *Fill) writeAt(p []byte, offset int64) error {
	if len(p) == 0 {
		return nil
	}
	err := f.zone.sys.WriteAt(f.file.file, p, offset)
	if err != nil {
		f.zone.diskErrors.report(f.zone, opWrite, err)
	}
	return err
}

// Commit completes the body and installs the entry. An error means that it was not stored; after a disk error, readers
// still get the whole body.
func (f *Fill) Commit() error {
	if f.length >= 0 && f.size != f.length {
		f.err = ErrLength
	}
	if f.err == nil || f.memFallback && f.err != ErrLength {
		f.finish(fillComplete)
	}
	if f.err == nil {
		f.err = f.writeFile()
	}
	f.finish(fillAborted) // no-op if already complete
	f.cleanup()
	if f.err == nil {
		f.zone.wakeManager()
	}
	return f.err
}

// Abort discards an incomplete response.
func (f *Fill) Abort() {
	f.finish(fillAborted)
	f.cleanup()
}

// cleanup removes the temporary file and ends the fill's own pending registration.
func (f *Fill) cleanup() {
	if f.ownsPending {
		f.pending.End()
	}
	f.removeTempFile()
}

// removeTempFile removes the temporary file and drops the fill's reference to it.
func (f *Fill) removeTempFile() {
	if f.tempPath != "" {
		if err := f.zone.sys.Remove(f.tempPath); err != nil {
			f.zone.diskErrors.report(f.zone, opRemove, err)
		}
		f.tempPath = ""
	}
	if f.file != nil {
		f.file.release()
		f.file = nil
	}
}

// maxSingleWrite is the largest body that is written in one call with its header. Above this size the copy costs as
// much as a second system call.
const maxSingleWrite = 16 << 10

// writeFile finishes writing the file and installs it.
func (f *Fill) writeFile() error {
	z, h := f.zone, &f.header
	if limit := z.conf.Load().MaxSize; limit > 0 && h.bodyOffset+f.size > limit {
		return ErrTooLarge
	}
	h.bodyLen, h.bodySum, h.sequence, h.written = f.size, f.checksum, 1, z.nextTimestamp()
	small := f.file == nil && len(f.mem) <= maxSingleWrite
	var first []byte
	var err error
	if small {
		first, err = make([]byte, 0, int(h.bodyOffset)+len(f.mem)), f.createTempFile()
	} else {
		first, err = make([]byte, 0, h.bodyOffset), f.spill()
	}
	if err != nil {
		return err
	}
	first = h.appendPrologue(first)
	first = h.appendSlot(first, prologueSum(first, h.keyText))[:h.bodyOffset]
	if small {
		first = append(first, f.mem...)
	}
	if err := f.writeAt(first, 0); err != nil {
		return err
	}
	info, err := f.file.file.Stat()
	if err != nil {
		z.diskErrors.report(z, opWrite, err)
		return fmt.Errorf("stating %q: %w", f.tempPath, err)
	}
	return f.install(info.Size(), fileFingerprint(info))
}

// install renames the file into place and adds it to the index.
func (f *Fill) install(size int64, fingerprint uint64) error {
	z := f.zone
	z.evictIfIndexFull(&f.key)
	mu := z.lockPath(&f.key)
	defer mu.Unlock()
	if f.pending.Purged() {
		return ErrPurged
	}
	if f.replaces != 0 {
		if unchanged, err := z.hasFingerprint(z.filePath(f.key), f.replaces); !unchanged || err != nil {
			return errors.Join(ErrPurged, err)
		}
	}
	if err := z.moveIntoPlace(f.tempPath, f.key); err != nil {
		z.diskErrors.report(z, opWrite, err)
		return err
	}
	f.tempPath = ""
	z.diskErrors.markRecovered(z, opWrite)
	z.indexFile(f.key, size, fingerprint)
	return nil
}

// indexFile records a key's new file in the index. The path lock must be held.
func (z *Zone) indexFile(key Key, size int64, fingerprint uint64) {
	s, hash := z.locate(&key)
	s.mu.Lock()
	i := z.findOrInsert(s, &key, hash, uint32(unixNano()/1e9))
	rec := &s.records[i]
	rec.fingerprint, rec.owned = fingerprint, true
	z.setFileSize(rec, size)
	old := z.clearLive(s, rec)
	s.mu.Unlock()
	if old != nil {
		old.Release()
	}
}
