package simhost

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"
)

// writebackInterval is how long Linux leaves changes in memory.
const writebackInterval = 30 * time.Second

// PageCache knows which changes in a directory have not reached the disk. The contents of a file reach it when the file is synced,
// and its name when its directory is synced. Everything else reaches it every 30 seconds. It is safe for concurrent use.
type PageCache struct {
	dir          string
	libraryFiles []string

	mu          sync.Mutex
	inodes      map[uint64]*inode // by number
	writtenBack time.Time
	err         error // of all attempts to read the real files
}

// inode is what the disk has of a file or directory.
type inode struct {
	file     *os.File // it stays open, so that its number is not reused
	mode     fs.FileMode
	contents []byte
	entries  map[string]*inode
}

// AddPageCache makes the disk able to lose data. A machine can have one such disk.
//
// libraryFiles are the names of the files and directories that a library writes and syncs without a host.Host. Their contents are
// never lost, but their names can be.
func (d Disk) AddPageCache(libraryFiles ...string) *PageCache {
	c := &PageCache{dir: d.Dir, libraryFiles: libraryFiles}
	c.writeBack()
	d.Machine.pageCache.Store(c)
	return c
}

// Lose replaces the directory with what the disk has, as a power cut does. No process may be using the directory.
func (c *PageCache) Lose() error {
	c.writeBackIfDue()
	c.mu.Lock()
	defer c.mu.Unlock()
	root := c.inodeAt(c.dir)
	if root == nil {
		return c.err
	}
	c.walk(func(path string) {
		if c.belongsToLibrary(path) {
			c.store(path)
		}
	})
	c.noteError(os.RemoveAll(c.dir))
	c.noteError(root.create(c.dir))
	c.writeBack()
	return c.err
}

// sync stores an open file or directory. It does nothing if c is nil.
func (c *PageCache) sync(f *os.File) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	opened, err := f.Stat()
	c.noteError(err)
	c.walk(func(path string) { // the file may have been renamed
		if info, err := os.Lstat(path); err == nil && os.SameFile(info, opened) && !c.belongsToLibrary(path) {
			c.store(path)
		}
	})
}

// writeBackIfDue precedes each access to the disk, and so finds the files as they were when it became due. It does nothing if c is nil.
func (c *PageCache) writeBackIfDue() {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.writtenBack) >= writebackInterval {
		c.writeBack()
	}
}

func (c *PageCache) writeBack() {
	for _, old := range c.inodes {
		c.noteError(old.file.Close())
	}
	c.inodes = map[uint64]*inode{}
	c.writtenBack = time.Now()
	c.walk(func(path string) {
		if !c.belongsToLibrary(path) {
			c.store(path)
		}
	})
}

// walk visits the directory and everything in it.
func (c *PageCache) walk(visit func(path string)) {
	c.noteError(filepath.WalkDir(c.dir, func(path string, _ fs.DirEntry, err error) error {
		c.noteError(err)
		visit(path)
		return nil
	}))
}

func (c *PageCache) belongsToLibrary(path string) bool {
	for ; len(path) > len(c.dir); path = filepath.Dir(path) {
		if slices.Contains(c.libraryFiles, filepath.Base(path)) {
			return true
		}
	}
	return false
}

// store copies the contents of a file, or the entries of a directory, to its inode.
func (c *PageCache) store(path string) {
	n := c.inodeAt(path)
	if n == nil {
		return
	}
	if !n.mode.IsDir() {
		contents, err := io.ReadAll(io.NewSectionReader(n.file, 0, 1<<62))
		c.noteError(err)
		n.contents = contents
		return
	}
	entries, err := os.ReadDir(path)
	c.noteError(err)
	n.entries = map[string]*inode{}
	for _, entry := range entries {
		if child := c.inodeAt(filepath.Join(path, entry.Name())); child != nil {
			n.entries[entry.Name()] = child
		}
	}
}

// inodeAt returns nil unless path is a regular file or a directory. A new inode is empty.
func (c *PageCache) inodeAt(path string) *inode {
	info, err := os.Lstat(path)
	c.noteError(err)
	if err != nil || info.Mode().Type()&^fs.ModeDir != 0 {
		return nil
	}
	number := info.Sys().(*syscall.Stat_t).Ino
	if c.inodes[number] == nil {
		file, err := os.Open(path)
		if err != nil {
			c.noteError(err)
			return nil
		}
		c.inodes[number] = &inode{file: file, mode: info.Mode()}
	}
	return c.inodes[number]
}

// noteError ignores a missing file, because another goroutine may just have removed it.
func (c *PageCache) noteError(err error) {
	if !errors.Is(err, fs.ErrNotExist) {
		c.err = errors.Join(c.err, err)
	}
}

func (n *inode) create(path string) error {
	if !n.mode.IsDir() {
		return os.WriteFile(path, n.contents, n.mode.Perm())
	}
	err := os.Mkdir(path, n.mode.Perm())
	for name, child := range n.entries {
		err = errors.Join(err, child.create(filepath.Join(path, name)))
	}
	return err
}
