package store

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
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
	l := indexLoader{z: z, scanStart: uint32(time.Now().Unix())}
	for {
		l.throttle.startBatch(z.conf.Load().LoaderLimits)
		err := l.scanDir(z.path, 0)
		if temp := z.conf.Load().TempPath; err == nil && temp != "" {
			err = l.scanDir(temp, len(z.dirLevels))
		}
		switch {
		case err == nil:
			z.diskErrors.markRecovered(z, opListDir)
			z.indexIncomplete.Store(false)
			if !z.sleep(rescanInterval) {
				return
			}
			l.scanStart = uint32(time.Now().Unix())
			l.isRescan = true
			continue
		case errors.Is(err, errZoneStopped):
			return
		}
		z.diskErrors.report(z, opListDir, err)
		if !z.sleep(loadRetryInterval) {
			return
		}
	}
}

var errZoneStopped = errors.New("stopped")

// indexLoader scans a zone's directory.
type indexLoader struct {
	z         *Zone
	scanStart uint32 // Unix seconds; used as the last use time of the files that the scan finds
	isRescan  bool   // this is a periodic rescan of the cache directory, not the first scan
	throttle  batchThrottle
}

// scanDir scans a directory that is depth levels below the zone's. A missing directory counts as empty.
func (l *indexLoader) scanDir(path string, depth int) error {
	d, err := l.z.fsys.Open(path)
	if err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	defer func() { _ = d.Close() }() // the directory was only read, so a Close error does not matter
	for {
		entries, err := d.ReadDir(readDirBatch)
		for _, e := range entries {
			if err := l.scanEntry(path, e, depth); err != nil {
				return err
			}
		}
		if err == io.EOF {
			return nil
		}
		if len(entries) == 0 {
			return err
		}
	}
}

// scanEntry handles one directory entry. It ignores names that do not fit the cache layout.
func (l *indexLoader) scanEntry(dir string, e os.DirEntry, depth int) error {
	z := l.z
	name := e.Name()
	if depth < len(z.dirLevels) {
		if e.IsDir() && len(name) == z.dirLevels[depth] && isHex(name) {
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
		z.removeOrphanTempFile(filepath.Join(dir, name))
	}
	if l.throttle.countFileAndShouldSleep() {
		limits := z.conf.Load().LoaderLimits
		if !z.sleep(limits.Sleep) {
			return errZoneStopped
		}
		l.throttle.startBatch(limits)
	}
	return nil
}

// addFile adds a file to the index. If the index is full it deletes this file instead of evicting another, because it
// cannot know which file is the oldest.
func (l *indexLoader) addFile(key Key, e os.DirEntry) {
	z := l.z
	mu := z.lockPath(&key)
	defer mu.Unlock()
	info, err := e.Info()
	if err != nil {
		return // the file was removed concurrently
	}
	s, hash := z.shardAndHash(&key)
	s.mu.Lock()
	known := s.find(&key, hash)
	full := known == 0 && z.keyCount.Load() >= z.conf.Load().maxKeys()
	if !full {
		if known == 0 {
			known = l.insert(s, &key, hash)
			s.growBuckets(z.hash)
			z.keyCount.Add(1)
		}
		z.setFileSize(&s.records[known], info.Size())
	}
	s.mu.Unlock()
	if full {
		z.diskErrors.warnIndexFull(z)
		_, _ = z.unlink(z.filePath(key), false) // errors are logged
	}
}

// insert adds an index record for a file found on disk. The first scan adds it as least recently used, a rescan as most
// recently used.
func (l *indexLoader) insert(s *indexShard, key *Key, hash uint64) uint32 {
	if l.isRescan {
		return s.insert(key, hash, l.scanStart)
	}
	return s.insertOldest(key, hash, l.scanStart)
}

// removeOrphanTempFile removes a temporary file that no process is writing.
func (z *Zone) removeOrphanTempFile(path string) {
	f, err := z.fsys.Open(path)
	if err != nil {
		return // the file was removed concurrently
	}
	defer func() { _ = f.Close() }() // the file was only read, so a Close error does not matter
	if z.fsys.TryLock(f) {
		_, _ = z.unlink(path, true) // errors are logged
	}
}
