package store

import (
	"errors"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/lb/errorlog"
)

// diskOp is a kind of disk operation that can fail. While it fails, requests bypass the cache and the error is logged
// once.
type diskOp uint8

const (
	opOpen diskOp = iota
	opRead
	opWrite
	opRemove
	opList
	numDiskOps
)

// String describes the operation for log messages.
func (op diskOp) String() string {
	switch op {
	case opOpen:
		return "opening files"
	case opRead:
		return "reading files"
	case opWrite:
		return "writing files"
	case opRemove:
		return "removing files"
	default:
		return "listing files"
	}
}

// errorLogInterval is the minimum time between log lines for the same intermittent error.
const errorLogInterval = time.Minute

// Log levels used by the store. File errors use nginx's level.
const (
	levelDiskError  = errorlog.Crit
	levelCorruption = errorlog.Error
	levelRecovered  = errorlog.Notice
)

// diskErrors tracks ongoing disk errors, to avoid logging them repeatedly.
type diskErrors struct {
	failingOps atomic.Uint32 // one bit per diskOp
	indexFull  atomic.Bool   // the warning has been logged
	mu         sync.Mutex
	ops        [numDiskOps]diskErrorState
}

type diskErrorState struct {
	errno      syscall.Errno
	failing    bool
	reported   bool // the current failure was logged
	lastLogged time.Time
}

// report records an error and logs it if it is new.
func (f *diskErrors) report(z *Zone, op diskOp, err error) {
	number, _ := errors.AsType[syscall.Errno](err)
	f.mu.Lock()
	s := &f.ops[op]
	same := s.errno == number
	if s.failing && same {
		f.mu.Unlock()
		return
	}
	now := time.Now()
	shouldLog := !same || s.lastLogged.IsZero() || now.Sub(s.lastLogged) >= errorLogInterval
	*s = diskErrorState{errno: number, failing: true, reported: shouldLog, lastLogged: s.lastLogged}
	if shouldLog {
		s.lastLogged = now
	}
	f.failingOps.Or(1 << op)
	f.mu.Unlock()
	if shouldLog {
		z.logf(levelDiskError, "%s; the cache %q does without until it passes", formatFSError(err), z.Name())
	}
}

// markRecovered records that op succeeded, and logs the recovery if its failure was logged.
func (f *diskErrors) markRecovered(z *Zone, op diskOp) {
	if f.failingOps.Load()&(1<<op) == 0 {
		return
	}
	f.mu.Lock()
	s := &f.ops[op]
	shouldLog := s.failing && s.reported
	s.failing, s.reported = false, false
	f.failingOps.And(^uint32(1 << op))
	f.mu.Unlock()
	if shouldLog {
		z.logf(levelRecovered, "%s works again in cache %q", op, z.Name())
	}
}

// warnIndexFull logs once that keys_zone limits the cache size.
func (f *diskErrors) warnIndexFull(z *Zone) {
	if f.indexFull.CompareAndSwap(false, true) {
		z.logf(errorlog.Warn, "keys_zone %q is full with %d keys: the least recently used give way", z.Name(), z.conf.Load().maxKeys())
	}
}

// formatFSError formats a file system error as nginx does.
func formatFSError(err error) string {
	text := errno.Text(err)
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Op + `() "` + e.Path + `" failed (` + text + ")"
	}
	if e, ok := errors.AsType[*os.LinkError](err); ok {
		return e.Op + `() "` + e.Old + `" to "` + e.New + `" failed (` + text + ")"
	}
	return text
}

func (z *Zone) logf(level errorlog.Level, format string, args ...any) {
	z.conf.Load().Log.Logf(level, 0, format, args...)
}
