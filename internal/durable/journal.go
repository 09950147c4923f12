package durable

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/weir-lb/weir/internal/host"
)

// Journal writes a file to which records are appended. Its owner encodes and reads them, and must tolerate a torn last record.
//
// A crash or a failed write may leave such a record, which would damage the next one. So at first, and after any error, nothing can be
// appended until Rewrite or ResumeLines has succeeded.
//
// The methods block for as long as the disk does, and must not be called concurrently.
type Journal struct {
	Host host.Host
	Path string

	size int64 // 0 unless the file is known to end with a whole record
}

var errTornJournal = errors.New("the journal may end with part of a record")

// CanAppend reports whether the file is known to end with a whole record.
func (j *Journal) CanAppend() bool { return j.size > 0 }

// Size returns the size of the file if CanAppend is true, and otherwise 0.
func (j *Journal) Size() int64 { return j.size }

// Rewrite atomically replaces the file with text, which has a header and any number of records.
func (j *Journal) Rewrite(text []byte) error {
	j.size = 0
	if err := WriteFile(j.Host, j.Path, text, 0o600); err != nil {
		return err
	}
	j.size = int64(len(text))
	return nil
}

// ResumeLines continues a file whose records are lines, and whose reader skips damaged and empty ones. It ends the last line, which
// may be torn. A missing or empty file gets header instead.
func (j *Journal) ResumeLines(header []byte) error {
	j.size = 0
	f, err := j.Host.OpenFile(j.Path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	size, err := f.Seek(0, io.SeekEnd)
	text := header
	if size > 0 {
		text = []byte("\n")
	}
	if err == nil {
		_, err = f.Write(text)
	}
	if err == nil && size == 0 {
		err = SyncDir(j.Host, filepath.Dir(j.Path))
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	j.size = size + int64(len(text))
	return nil
}

// Append adds whole records, and returns once they are on disk.
func (j *Journal) Append(records []byte) error { return j.append(records, true) }

// AppendWithoutSync is like Append, but the records survive only a crash of the process, not of the machine.
func (j *Journal) AppendWithoutSync(records []byte) error { return j.append(records, false) }

func (j *Journal) append(records []byte, sync bool) error {
	if !j.CanAppend() {
		return errTornJournal
	}
	size := j.size
	j.size = 0
	f, err := j.Host.OpenFile(j.Path, os.O_WRONLY|os.O_APPEND, 0) // an open file would hide that it was deleted
	if err != nil {
		return err
	}
	_, err = f.Write(records)
	if err == nil && sync {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	j.size = size + int64(len(records))
	return nil
}

// Remove deletes the file, if it exists.
func (j *Journal) Remove() error {
	j.size = 0
	if err := j.Host.Remove(j.Path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// RemoveTemporaryFiles removes what a process that was killed during Rewrite has left.
func (j *Journal) RemoveTemporaryFiles() {
	dir := filepath.Dir(j.Path)
	entries, _ := j.Host.ReadDir(dir) // on any error, the files only waste space until the next start
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), tempPrefix(j.Path)) {
			_ = j.Host.Remove(filepath.Join(dir, entry.Name()))
		}
	}
}
