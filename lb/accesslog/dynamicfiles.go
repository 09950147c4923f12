package accesslog

import (
	"container/list"
	"errors"
	"path/filepath"
	"sync"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
)

// maxOpenVariablePathFiles limits the number of open files with variables in their path.
const maxOpenVariablePathFiles = 64

// rotationCheckInterval is how often a log file whose path has variables is checked for rotation. Unless SIGUSR1
// reopens the logs, a renamed file keeps receiving lines for this long.
const rotationCheckInterval = time.Second

// variablePathFileCache is an LRU cache of open log files whose paths contain variables.
type variablePathFileCache struct {
	outputs     *errorlog.OutputSet
	pathPrefix  string
	errReporter *errorReporter

	mu     sync.Mutex
	byName map[string]*list.Element // values are *variablePathFile
	lru    list.List                // most recently used first
}

type variablePathFile struct {
	name              string
	file              *errorlog.File
	lastRotationCheck time.Time
}

// write appends a line to the named file. It holds the lock throughout, so that the file cannot be evicted during the
// write.
func (n *variablePathFileCache) write(name, line []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f, err := n.open(name)
	if err == nil {
		_, err = f.Write(line)
	}
	if err != nil {
		n.errReporter.logError(err)
	}
}

// open returns the cached file for name, or opens it.
func (n *variablePathFileCache) open(name []byte) (*errorlog.File, error) {
	now := time.Now()
	if e := n.byName[string(name)]; e != nil {
		f := e.Value.(*variablePathFile)
		if now.Sub(f.lastRotationCheck) >= rotationCheckInterval && !f.file.Rotated() {
			f.lastRotationCheck = now
		}
		if now.Sub(f.lastRotationCheck) < rotationCheckInterval {
			n.lru.MoveToFront(e)
			return f.file, nil
		}
		if err := n.evict(e); err != nil {
			return nil, err
		}
	}
	path := string(name)
	if !filepath.IsAbs(path) {
		path = n.pathPrefix + path
	}
	file, err := n.outputs.OpenFile(path)
	if err != nil {
		return nil, err
	}
	n.byName[string(name)] = n.lru.PushFront(&variablePathFile{string(name), file, now})
	if n.lru.Len() > maxOpenVariablePathFiles {
		err = n.evict(n.lru.Back())
	}
	return file, err
}

func (n *variablePathFileCache) evict(e *list.Element) error {
	f := n.lru.Remove(e).(*variablePathFile)
	delete(n.byName, f.name)
	return f.file.Close()
}

func (n *variablePathFileCache) close() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	var errs []error
	for e := n.lru.Front(); e != nil; e = n.lru.Front() {
		errs = append(errs, n.evict(e))
	}
	return errors.Join(errs...)
}
