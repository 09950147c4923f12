package history

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/internal/durable"
)

// The file of an Archive is text. Its first line has the format version, and each other line has a CRC-32 and an Excerpt.
const (
	// FileName is the name of the file in the data directory.
	FileName    = "statistics.log"
	fileHeader  = "weir statistics "
	fileVersion = 1

	// maxFileBytes is more than a full archive needs.
	maxFileBytes = 256 << 20
	// minCompactionBytes is how much is appended to the file at least, before it is rewritten.
	minCompactionBytes = 1 << 20
)

// ErrCorrupt means that a file was damaged and has been set aside. Its intact lines were loaded.
var ErrCorrupt = errors.New("the file is corrupt")

// File keeps an Archive in a data directory. Its methods block for as long as the disk does, but never while they hold the
// archive's lock. They must not be called concurrently.
type File struct {
	Dir     string
	Archive *Archive

	appendable int // the bytes that may be appended before the next rewrite
}

// Path returns the path of the file.
func (f *File) Path() string { return filepath.Join(f.Dir, FileName) }

// Load merges the file, if it exists, into the archive. After an error other than ErrCorrupt the file is unchanged, and
// Save must not be called.
func (f *File) Load() error {
	text, err := readFile(f.Path())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	list, err := parseFile(text)
	for _, x := range list {
		f.Archive.Merge(x)
	}
	if errors.Is(err, ErrCorrupt) {
		return f.quarantine(err)
	}
	if err == nil {
		f.removeTemporaryFiles()
	}
	return err
}

func readFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, maxFileBytes))
}

// quarantine moves the file aside, in place of an earlier corrupt one.
func (f *File) quarantine(cause error) error {
	to := filepath.Join(f.Dir, "quarantine", FileName)
	err := durable.MkdirAll(filepath.Dir(to), 0o700)
	if err == nil {
		err = durable.Rename(f.Path(), to)
	}
	if err != nil {
		return fmt.Errorf("cannot set the corrupt file aside: %w", err)
	}
	return fmt.Errorf("%w; moved it to %q", cause, to)
}

// removeTemporaryFiles removes what a process that was killed during a rewrite has left.
func (f *File) removeTemporaryFiles() {
	entries, _ := os.ReadDir(f.Dir) // on any error, the files only waste space until the next start
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), "."+FileName+".") {
			_ = os.Remove(filepath.Join(f.Dir, entry.Name()))
		}
	}
}

// Save appends what the archive has received since the last call, without waiting for it to reach the disk. It rewrites the
// file instead on the first call, after an error, and when the file has doubled in size.
func (f *File) Save() error {
	list, complete := f.Archive.takeUnsaved()
	appendable := f.appendable
	f.appendable = 0
	if complete && appendable > 0 {
		text, err := appendLines(nil, list)
		if err == nil && appendToFile(f.Path(), text) == nil {
			f.appendable = appendable - len(text)
			return nil
		}
	}
	text, err := appendLines(fmt.Appendf(nil, "%s%d\n", fileHeader, fileVersion), f.Archive.All())
	if err == nil {
		err = durable.WriteFile(f.Path(), text, 0o600)
	}
	if err == nil {
		f.appendable = max(len(text), minCompactionBytes)
	}
	return err
}

func appendToFile(path string, text []byte) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = file.Write(text)
	return errors.Join(err, file.Close())
}

func appendLines(text []byte, list []Excerpt) ([]byte, error) {
	for _, x := range list {
		line, err := json.Marshal(x)
		if err != nil {
			return nil, err
		}
		text = fmt.Appendf(text, "%s %s\n", checksum(line), line)
	}
	return text, nil
}

func checksum(data []byte) string { return fmt.Sprintf("%08x", crc32.ChecksumIEEE(data)) }

// parseFile returns the excerpts of the intact lines, even with ErrCorrupt. An unfinished last line is what a crash leaves,
// and is not an error.
func parseFile(text []byte) (list []Excerpt, err error) {
	if len(text) == 0 {
		return nil, nil
	}
	header, text, _ := bytes.Cut(text, []byte("\n"))
	number, hasHeader := strings.CutPrefix(string(header), fileHeader)
	version, _ := strconv.Atoi(number)
	switch {
	case !hasHeader || version < 1:
		err = fmt.Errorf("%w in line 1", ErrCorrupt)
	case version > fileVersion:
		return nil, &durable.NewerFormatError{Version: version, MaxVersion: fileVersion}
	}
	lineNumber := 1
	for line := range bytes.Lines(text) {
		lineNumber++
		line, finished := bytes.CutSuffix(line, []byte("\n"))
		sum, data, _ := bytes.Cut(line, []byte(" "))
		var x Excerpt
		if string(sum) == checksum(data) && json.Unmarshal(data, &x) == nil {
			list = append(list, x)
		} else if finished && err == nil {
			err = fmt.Errorf("%w in line %d", ErrCorrupt, lineNumber)
		}
	}
	return list, err
}
