package static

import (
	"errors"
	"io/fs"
	"net/http"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/ascii"
	"github.com/weir-lb/weir/config/errno"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
)

// listedAtOnce is how much of a list is made before it leaves.
const listedAtOnce = 16 << 10

// list answers with what a directory holds (`autoindex`).
func (f *Files) list(r *request.Request, name []byte) request.Verdict {
	form := newForm(r, f.listing)
	if form.Format == config.ListJSONP && !form.takeCallback(r) {
		return r.Reject(http.StatusBadRequest)
	}
	file, v := f.openDir(r, name)
	if file == nil {
		return v
	}
	defer func() { _ = file.Close() }() // it was only read
	r.Reply.Status, r.Reply.Local, r.Reply.ContentType = http.StatusOK, true, []byte(form.contentType())
	err := r.Out.Begin()
	if err == nil && !r.Reply.NoBody {
		form.utf8 = strings.HasSuffix(ascii.ToLower(string(r.Reply.ContentType)), "charset=utf-8")
		err = writeList(r, form, &directory{file: file, held: held})
	}
	return finish(r, file, err)
}

// openDir opens a directory to read its names; without one the verdict says
// what is answered.
func (f *Files) openDir(r *request.Request, name []byte) (*os.File, request.Verdict) {
	if n := len(name); n > 1 && name[n-1] == '/' {
		name = name[:n-1]
	}
	file, err := os.OpenFile(string(name), os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return nil, f.failed(r, "opendir()", name, err)
	}
	return file, request.Next
}

// writeList writes the body, a part at a time.
func writeList(r *request.Request, form *form, d *directory) error {
	out := form.appendHead(make([]byte, 0, listedAtOnce+1<<10))
	for {
		list, err := d.next()
		if err != nil {
			r.LogError(errorlog.Crit, "readdir() "+quoted([]byte(d.file.Name()))+" failed ("+errno.Text(err)+")")
			return err
		}
		if len(list) == 0 {
			return r.Out.Write(form.appendTail(out))
		}
		for _, e := range list {
			item, ok := describe(r, d, e)
			if !ok {
				continue
			}
			if out = form.appendItem(out, item); len(out) >= listedAtOnce {
				if err := r.Out.Write(out); err != nil {
					return err
				}
				out = out[:0]
			}
		}
	}
}

// item is one line of a list.
type item struct {
	entry
	regular  bool
	size     int64
	modified time.Time
}

// describe finds out what is told of a name; false where it is gone by now, or
// nobody may know. Of a link that leads nowhere the link itself is told.
func describe(r *request.Request, d *directory, e entry) (item, bool) {
	path := d.path(e.name)
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ELOOP) {
		if info, err = os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
			return item{}, false
		}
	}
	if err != nil {
		r.LogError(errorlog.Crit, "stat() "+quoted([]byte(path))+" failed ("+errno.Text(err)+")")
		return item{}, false
	}
	return item{e, info.Mode().IsRegular(), info.Size(), info.ModTime()}, true
}
