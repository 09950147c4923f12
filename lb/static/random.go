package static

import (
	"math/rand/v2"
	"os"

	"github.com/weir-lb/weir/lb/request"
)

// serveRandomIndex redirects a directory request internally to a random file in it (`random_index`). It returns Next if
// there are no files.
func (f *FileHandler) serveRandomIndex(r *request.Request, name []byte) request.Action {
	file, v := f.openDir(r, name)
	if file == nil {
		return v
	}
	defer func() { _ = file.Close() }() // the directory was only read, so a Close error does not matter
	d := &sortedDirReader{file: file}
	found := 0
	chosen := ""
	err := d.forEach(func(e dirEntry) {
		if e.isDir {
			return
		}
		if info, err := os.Stat(d.path(e.name)); err != nil || !info.Mode().IsRegular() {
			return
		}
		found++
		if rand.IntN(found) == 0 { // reservoir sampling: every file is equally likely to be chosen
			chosen = e.name
		}
	})
	if err != nil {
		return f.rejectFileError(r, "readdir()", name, err)
	}
	if found == 0 {
		return request.Next
	}
	arena := r.Arena()
	return r.InternalRedirect(arena.CommitScratch(append(append(arena.Scratch(), r.Path...), chosen...)), r.Args)
}
