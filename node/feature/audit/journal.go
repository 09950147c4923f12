package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/task"
)

// The journal is a header line and one record per line. Later revisions are appended, and a damaged line is skipped.
const (
	journalFile   = "audit.journal"
	journalHeader = "weir audit "
	formatVersion = 1
	// minObsoleteLines is how many obsolete lines the file may have beyond the number of current ones.
	minObsoleteLines = 1000
)

// encodeRecords returns the contents of a journal.
func encodeRecords(list []*record) []byte {
	return appendRecords(fmt.Appendf(nil, "%s%d\n", journalHeader, formatVersion), list)
}

func appendRecords(text []byte, list []*record) []byte {
	for _, r := range list {
		text = append(text, jsonLine(r)...)
	}
	return text
}

func jsonLine(v any) []byte {
	var line bytes.Buffer
	encoder := json.NewEncoder(&line)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(v) // cannot fail for strings, numbers and a normalized time
	return line.Bytes()
}

// decodeRecords parses the contents of a journal. It fails only for a newer format.
func decodeRecords(text []byte) (list []*record, err error) {
	for line := range bytes.Lines(config.DecodeText(text)) {
		if number, isHeader := bytes.CutPrefix(line, []byte(journalHeader)); isHeader {
			if version, _ := strconv.Atoi(string(bytes.TrimSpace(number))); version > formatVersion {
				return nil, &durable.NewerFormatError{Version: version, MaxVersion: formatVersion}
			}
			continue
		}
		r := &record{}
		if json.Unmarshal(line, r) == nil {
			list = append(list, r)
		}
	}
	return list, nil
}

// journal saves the log in the data directory.
type journal struct {
	path   string // empty without a data directory
	queue  *queue[*record]
	loaded chan struct{} // closed after the first attempt to read the file

	markLoaded func()
	running    task.SlowMutex // held by the journalWriter, which a hung disk can keep alive beyond its context
}

func newJournal(dataDir string) *journal {
	j := &journal{queue: newQueue[*record](), loaded: make(chan struct{})}
	j.markLoaded = sync.OnceFunc(func() { close(j.loaded) })
	if dataDir == "" {
		j.markLoaded()
	} else {
		j.path = filepath.Join(dataDir, journalFile)
	}
	return j
}

func (j *journal) add(r *record) {
	if j.path != "" {
		j.queue.add(r)
	}
}

// isComplete reports whether the file has every record.
func (j *journal) isComplete() bool {
	waiting, dropped, err := j.queue.status()
	return j.path != "" && waiting+dropped == 0 && err == nil
}

// journalWriter does the journal's I/O for as long as this process holds the data directory.
type journalWriter struct {
	*Service
	ctx      context.Context
	isLoaded bool
	loadErr  error // not nil if the file has a newer format
	file     durable.Journal
	lines    int
}

// runJournal loads the journal and appends to it until ctx is done.
func (s *Service) runJournal(ctx context.Context) {
	s.journal.running.Lock()
	defer s.journal.running.Unlock()
	w := &journalWriter{Service: s, ctx: ctx, file: durable.Journal{Host: s.opts.Host, Path: s.journal.path}}
	s.journal.queue.run(ctx, w.write)
}

func (w *journalWriter) write(list []*record, dropped int) (written int, err error) {
	if err := w.load(); err != nil {
		return 0, err
	}
	w.mu.Lock()
	isMostlyObsolete := w.lines > 2*len(w.records.byID)+minObsoleteLines
	w.mu.Unlock()
	holdsDataDir := w.ctx.Err() == nil // otherwise another process may be about to append to the file
	switch {
	case holdsDataDir && (dropped > 0 || isMostlyObsolete):
		err = w.rewrite()
	case len(list) > 0:
		err = w.append(list)
	}
	if err != nil {
		return 0, err
	}
	if dropped > 0 && !holdsDataDir {
		return len(list), errors.New("the node stopped before the journal was complete")
	}
	return len(list), nil
}

func (w *journalWriter) load() error {
	if w.isLoaded {
		return w.loadErr
	}
	defer w.journal.markLoaded()
	text, err := w.opts.Host.ReadFile(w.journal.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	var list []*record
	list, w.loadErr = decodeRecords(text)
	w.isLoaded = true
	w.lines = len(list)
	w.mergeAll(list, fromJournal)
	return w.loadErr
}

func (w *journalWriter) rewrite() error {
	list := w.allRecords()
	if err := w.file.Rewrite(encodeRecords(list)); err != nil {
		return err
	}
	w.lines = len(list)
	return nil
}

// append adds records to the file. It leaves routine ones to the kernel's writeback, because a sync per record would halve the speed of
// a script. They survive a crash of weir, and the other nodes have them too.
func (w *journalWriter) append(list []*record) error {
	if !w.file.CanAppend() {
		if err := w.file.ResumeLines(encodeRecords(nil)); err != nil {
			return err
		}
	}
	write := w.file.AppendWithoutSync
	if slices.ContainsFunc(list, func(r *record) bool { return !isRoutine(r) }) {
		write = w.file.Append
	}
	if err := write(appendRecords(nil, list)); err != nil {
		return err
	}
	w.lines += len(list)
	return nil
}

func isRoutine(r *record) bool {
	return r.InProgress || slices.Contains([]string{"server", "keyval", "cache", "stats", refusedGroup, unauthenticatedGroup}, r.Group)
}
