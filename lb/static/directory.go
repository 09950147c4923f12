package static

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
)

// dirBatchSize is the number of directory entries returned at a time. A larger directory is reread for each batch, so
// memory use is bounded for any size.
const dirBatchSize = 1 << 16

// sortedDirReader iterates over a directory in sorted order: subdirectories first, then bytewise by name. It skips names that
// start with a dot.
type sortedDirReader struct {
	file         *os.File
	batchSize    int
	lastReturned dirEntry
	done         bool // all directory entries have been returned
}

type dirEntry struct {
	name  string
	isDir bool
}

func (e dirEntry) compare(o dirEntry) int {
	if e.isDir != o.isDir {
		if e.isDir {
			return -1
		}
		return 1
	}
	return strings.Compare(e.name, o.name)
}

// nextBatch returns the next batch of entries, which is empty at the end.
func (d *sortedDirReader) nextBatch() ([]dirEntry, error) {
	if d.done {
		return nil, nil
	}
	if _, err := d.file.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	var list []dirEntry
	truncated := false // set once list has been cut to batchSize entries; anything that sorts after the last kept entry is then skipped
	err := d.forEach(func(e dirEntry) {
		if (d.lastReturned.name != "" && e.compare(d.lastReturned) <= 0) || (truncated && e.compare(list[d.batchSize-1]) > 0) {
			return
		}
		list = append(list, e)
		if len(list) == 2*d.batchSize {
			slices.SortFunc(list, dirEntry.compare)
			list = list[:d.batchSize]
			truncated = true
		}
	})
	slices.SortFunc(list, dirEntry.compare)
	d.done = !truncated && len(list) <= d.batchSize
	list = list[:min(len(list), d.batchSize)]
	if len(list) > 0 {
		d.lastReturned = list[len(list)-1]
	}
	return list, err
}

// forEach calls fn for each entry, in no particular order.
func (d *sortedDirReader) forEach(fn func(dirEntry)) error {
	for {
		list, err := d.file.ReadDir(1 << 10)
		for _, e := range list {
			if e.Name()[0] != '.' {
				fn(dirEntry{e.Name(), d.isDir(e)})
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// isDir reports whether e is a directory or a symbolic link to one.
func (d *sortedDirReader) isDir(e fs.DirEntry) bool {
	if e.Type()&fs.ModeSymlink == 0 {
		return e.IsDir()
	}
	info, err := os.Stat(d.path(e.Name()))
	return err == nil && info.IsDir()
}

func (d *sortedDirReader) path(name string) string { return d.file.Name() + "/" + name }
