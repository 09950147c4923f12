package accesslog

import (
	"container/list"
	"errors"
	"path/filepath"
	"sync"
	"time"

	"github.com/weir-lb/weir/lb/errorlog"
)

// maxDynamicFiles limits the number of open files with variables in their path.
const maxDynamicFiles = 64

// recheckInterval is how often a dynamic file is checked for rotation. Without USR1, a renamed file keeps receiving
// lines for this long.
const recheckInterval = time.Second

// dynamicFiles is an LRU cache of open log files whose paths contain variables.
type dynamicFiles struct {
	outputs *errorlog.Set
	prefix  string
	report  *errorReporter

	mu     sync.Mutex
	byName map[string]*list.Element // values are *dynamicFile
	lru    list.List                // most recently used first
}

type dynamicFile struct {
	name    string
	file    *errorlog.File
	checked time.Time
}

func newDynamicFiles(outputs *errorlog.Set, prefix string, report *errorReporter) *dynamicFiles {
	return &dynamicFiles{outputs: outputs, prefix: prefix, report: report, byName: map[string]*list.Element{}}
}

// write appends a line to the named file. It holds the lock throughout, so that the file cannot be evicted during the
// write.
func (n *dynamicFiles) write(name, line []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f, err := n.open(name)
	if err == nil {
		_, err = f.Write(line)
	}
	if err != nil {
		n.report.logError(err)
	}
}

// open returns the cached file for name, or opens it.
func (n *dynamicFiles) open(name []byte) (*errorlog.File, error) {
	now := time.Now()
	if e := n.byName[string(name)]; e != nil {
		f := e.Value.(*dynamicFile)
		if now.Sub(f.checked) < recheckInterval {
			n.lru.MoveToFront(e)
			return f.file, nil
		}
		if !f.file.Rotated() {
			f.checked = now
			n.lru.MoveToFront(e)
			return f.file, nil
		}
		if err := n.evict(e); err != nil {
			return nil, err
		}
	}
	path := string(name)
	if !filepath.IsAbs(path) {
		path = n.prefix + path
	}
	file, err := n.outputs.OpenFile(path)
	if err != nil {
		return nil, err
	}
	n.byName[string(name)] = n.lru.PushFront(&dynamicFile{string(name), file, now})
	if n.lru.Len() > maxDynamicFiles {
		err = n.evict(n.lru.Back())
	}
	return file, err
}

func (n *dynamicFiles) evict(e *list.Element) error {
	f := n.lru.Remove(e).(*dynamicFile)
	delete(n.byName, f.name)
	return f.file.Close()
}

func (n *dynamicFiles) close() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	var errs []error
	for e := n.lru.Front(); e != nil; e = n.lru.Front() {
		errs = append(errs, n.evict(e))
	}
	return errors.Join(errs...)
}
