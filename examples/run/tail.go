package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"time"
)

// tailFile copies data appended to a file, like tail -F, until ctx is done. The file may not exist yet and may be
// rotated.
func tailFile(ctx context.Context, path string, to io.Writer) {
	var file *os.File
	if f, err := os.Open(path); err == nil {
		if _, err := f.Seek(0, io.SeekEnd); err == nil {
			file = f
		}
	}
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		file = reopenIfRotated(file, path)
		if file != nil {
			io.Copy(to, file)
		}
	}
}

// prefixWriter prefixes each complete line with a name.
type prefixWriter struct {
	name string
	to   io.Writer
	rest []byte // incomplete last line
}

// Write implements io.Writer.
func (n *prefixWriter) Write(p []byte) (int, error) {
	n.rest = append(n.rest, p...)
	for {
		end := bytes.IndexByte(n.rest, '\n') + 1
		if end == 0 {
			return len(p), nil
		}
		if _, err := fmt.Fprintf(n.to, "%s  %s", n.name, n.rest[:end]); err != nil {
			return 0, err
		}
		n.rest = n.rest[end:]
	}
}

// reopenIfRotated returns the file to read: open, the file that has replaced it, or nil if there is none yet.
func reopenIfRotated(open *os.File, path string) *os.File {
	now, err := os.Stat(path)
	if err != nil {
		return open
	}
	if open != nil {
		if was, err := open.Stat(); err == nil && os.SameFile(was, now) {
			return open
		}
	}
	file, err := os.Open(path)
	if err != nil {
		return open
	}
	if open != nil {
		open.Close()
	}
	return file
}
