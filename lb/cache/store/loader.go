package store

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// readDirBatch is the number of directory entries read at a time.
const readDirBatch = 256

// loadRetryInterval is the delay before retrying a failed scan.
const loadRetryInterval = 10 * time.Second

// rescanInterval is the time between scans once the index is complete. Another process, such as the old one during an
// upgrade, may have added files.
const rescanInterval = time.Hour

// runLoader indexes the files left by an earlier process. Until the first scan completes, keys missing from the index
// are looked up on disk.
func (z *Zone) runLoader() {
	l := loader{z: z, scanStart: uint32(time.Now().Unix())}
	for {
		l.throttle.startBatch(z.conf.Load().Loader)
		err := l.scanDir(z.path, 0)
		if temp := z.conf.Load().TempPath; err == nil && temp != "" {
			err = l.scanDir(temp, len(z.levels))
		}
		switch {
		case err == nil:
			z.diskErrors.markRecovered(z, opList)
			z.loading.Store(false)
			if !z.sleep(rescanInterval) {
				return
			}
			l.scanStart, l.isRescan = uint32(time.Now().Unix()), true
			continue
		case errors.Is(err, errStopped):
			return
		}
		z.diskErrors.report(z, opList, err)
		if !z.sleep(loadRetryInterval) {
			return
		}
	}
}

var errStopped = errors.New("stopped")

// loader scans a zone's directory.
type loader struct {
	z         *Zone
	scanStart uint32 // last use time given to the files found
	isRescan  bool   // the index was already complete
	throttle  throttle
}

// scanDir scans a directory that is depth levels below the zone's. A missing directory counts as empty.
func (l *loader) scanDir(path string, depth int) error {
	d, err := l.z.sys.Open(path)
	if err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	defer func() { _ = d.Close() }() // read-only
	for {
		entries, err := d.ReadDir(readDirBatch)
		for _, e := range entries {
			if err := l.scanEntry(path, e, depth); err != nil {
				return err
			}
		}
		if len(entries) == 0 {
			if err != nil && err != io.EOF {
				return err
			}
			return nil
		}
	}
}

// scanEntry handles one directory entry. It ignores names that do not fit the cache layout.
func (l *loader) scanEntry(dir string, e os.DirEntry, depth int) error {
	z, name := l.z, e.Name()
	if depth < len(z.levels) {
		if e.IsDir() && len(name) == z.levels[depth] && isHex(name) {
			return l.scanDir(filepath.Join(dir, name), depth+1)
		}
		return nil
	}
	if !e.Type().IsRegular() {
		return nil
	}
	if key, ok := parseKey(name); ok {
		if z.filePath(key) == filepath.Join(dir, name) {
			l.addFile(key, e)
		}
	} else if _, ok := parseTempName(name); ok {
		z.removeOrphan(filepath.Join(dir, name))
	}
	if l.throttle.batchFull() {
		limits := z.conf.Load().Loader
		if !z.sleep(limits.Sleep) {
			return errStopped
		}
		l.throttle.startBatch(limits)
	}
	return nil
}

func isHex(s string) bool {
	return !slices.ContainsFunc([]byte(s), func(c byte) bool { return !('0' <= c && c <= '9' || 'a' <= c && c <= 'f') })
}

// addFile adds a file to the index. If the index is full it deletes the file, since there is no way to tell which file
// is the oldest.
func (l *loader) addFile(key Key, e os.DirEntry) {
	z := l.z
	mu := z.lockPath(&key)
	defer mu.Unlock()
	info, err := e.Info()
	if err != nil {
		return // removed concurrently
	}
	s, hash := z.locate(&key)
	s.mu.Lock()
	known := s.find(&key, hash)
	full := known == 0 && z.keys.Load() >= z.conf.Load().maxKeys()
	if !full {
		if known == 0 {
			known = l.insert(s, &key, hash)
			s.grow(z.hash)
			z.keys.Add(1)
		}
		z.setFileSize(&s.records[known], info.Size())
	}
	s.mu.Unlock()
	if full {
		z.diskErrors.warnIndexFull(z)
		_, _ = z.unlink(z.filePath(key), false) // errors are logged
	}
}

// insert adds a record. In the first scan it ranks as older than everything used since startup.
func (l *loader) insert(s *shard, key *Key, hash uint64) uint32 {
	if l.isRescan {
		return s.insert(key, hash, l.scanStart)
	}
	return s.insertOldest(key, hash, l.scanStart)
}

// removeOrphan removes a temporary file that no process is writing.
func (z *Zone) removeOrphan(path string) {
	f, err := z.sys.Open(path)
	if err != nil {
		return // removed concurrently
	}
	defer func() { _ = f.Close() }() // read-only
	if z.sys.TryLock(f) {
		_, _ = z.unlink(path, true) // errors are logged
	}
}
