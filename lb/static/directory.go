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

// sortedDir iterates over a directory in sorted order: subdirectories first, then bytewise by name. It skips names that
// start with a dot.
type sortedDir struct {
	file      *os.File
	batchSize int
	last      dirEntry // last entry returned
	done      bool     // no entries remain
}

type dirEntry struct {
	name string
	dir  bool
}

func (e dirEntry) compare(o dirEntry) int {
	if e.dir != o.dir {
		if e.dir {
			return -1
		}
		return 1
	}
	return strings.Compare(e.name, o.name)
}

// next returns the next batch of entries, which is empty at the end.
func (d *sortedDir) next() ([]dirEntry, error) {
	if d.done {
		return nil, nil
	}
	if _, err := d.file.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	var list []dirEntry
	truncated := false // once set, list[d.batchSize-1] is an upper bound for this batch
	err := d.forEach(func(e dirEntry) {
		if d.last.name != "" && e.compare(d.last) <= 0 || truncated && e.compare(list[d.batchSize-1]) > 0 {
			return
		}
		if list = append(list, e); len(list) == 2*d.batchSize {
			slices.SortFunc(list, dirEntry.compare)
			list, truncated = list[:d.batchSize], true
		}
	})
	slices.SortFunc(list, dirEntry.compare)
	d.done = !truncated && len(list) <= d.batchSize
	list = list[:min(len(list), d.batchSize)]
	if len(list) > 0 {
		d.last = list[len(list)-1]
	}
	return list, err
}

// forEach calls fn for each entry, in no particular order.
func (d *sortedDir) forEach(fn func(dirEntry)) error {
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

// isDir follows symbolic links.
func (d *sortedDir) isDir(e fs.DirEntry) bool {
	if e.Type()&fs.ModeSymlink == 0 {
		return e.IsDir()
	}
	info, err := os.Stat(d.path(e.Name()))
	return err == nil && info.IsDir()
}

func (d *sortedDir) path(name string) string { return d.file.Name() + "/" + name }
