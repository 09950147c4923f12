package keyval

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errno"
)

// A state file is one JSON object. A small one is replaced atomically on every change. A large one gets the change
// appended as a further member before the closing brace:
//
//	{
//	 "a": {"value":"1"},
//	 "b": {"value":"2"}
//	,"a": {"value":"3"}
//	,"b": {"value":"","until":1}
//	}
//
// The last member with a key wins, and a deletion is an entry that expired long ago. Every released version reads the
// file that way, so a downgrade needs no conversion, even after a crash.

const (
	minAppendSize = 64 << 10 // smaller files are rewritten
	deletedUntil  = 1
	fileEnd       = "\n}\n"
	jsonSpace     = " \t\r\n"
)

// stateFile tracks a store's state file.
type stateFile struct {
	// info describes the file when it last matched the store. If it is nil, or another process has changed the file
	// since, the next change rewrites the file.
	info      fs.FileInfo
	end       int64 // offset after the last member
	compacted int64 // size after the last rewrite
}

// record is the JSON value of one entry.
type record struct {
	Value string `json:"value"`
	Until int64  `json:"until,omitempty"` // Unix milliseconds
}

func appendMember(b []byte, p Pair) []byte {
	key, _ := json.Marshal(p.Key) // strings and numbers never fail
	value, _ := json.Marshal(record{p.Value, p.Until})
	return append(append(append(b, key...), ": "...), value...)
}

// persist makes a checked change durable before it is applied in memory. The caller holds writeMu.
func (s *store) persist(name string, c *Change) error {
	if len(c.Pairs) == 1 && s.file.canAppend(name, s.size) {
		p := c.Pairs[0]
		if c.Op == Drop {
			p = Pair{Key: p.Key, Until: deletedUntil}
		}
		return s.file.append(name, p)
	}
	var list []Pair
	if c.Op != Clear { // a multi-entry change is allowed only on an empty zone
		list = slices.DeleteFunc(s.list(), func(p Pair) bool { return p.Key == c.Pairs[0].Key })
	}
	if c.Op != Drop {
		list = append(list, c.Pairs...)
	}
	return s.file.rewrite(name, list)
}

// canAppend reports whether the file is unchanged, large, and not yet due for compaction. Compacting only after the
// file has doubled keeps the amortized cost of a change constant.
func (f *stateFile) canAppend(name string, liveSize int64) bool {
	if f.info == nil || f.end < minAppendSize || f.end > 2*max(f.compacted, liveSize) {
		return false
	}
	now, err := os.Stat(name)
	return err == nil && os.SameFile(now, f.info) && now.Size() == f.info.Size() && now.ModTime().Equal(f.info.ModTime())
}

// append adds one member to the file and syncs it.
func (f *stateFile) append(name string, p Pair) error {
	size := f.info.Size()
	f.info = nil
	file, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	member := appendMember([]byte("\n,"), p)
	next := max(size, f.end+int64(len(member)+len(fileEnd)))
	writeTail := func(text []byte) error {
		text = append(text, fileEnd...)
		_, err := file.WriteAt(append(text, bytes.Repeat([]byte(" "), int(next-f.end)-len(text))...), f.end)
		return errors.Join(err, file.Sync())
	}
	// Grow the file with whitespace first: if the disk is full, the object is still intact.
	if _, err := file.WriteAt(bytes.Repeat([]byte(" "), int(next-size)), size); err != nil {
		return err
	}
	if err := writeTail(member); err != nil {
		_ = writeTail(nil) // best effort, so that a restart does not apply a failed change
		return err
	}
	f.end += int64(len(member))
	f.info, _ = file.Stat() // on an error the next change rewrites the file
	return nil
}

// rewrite atomically replaces the file. It sorts list in place.
func (f *stateFile) rewrite(name string, list []Pair) error {
	f.info = nil
	sortEntries(list)
	text := []byte("{")
	for i, p := range list {
		if i > 0 {
			text = append(text, ',')
		}
		text = appendMember(append(text, "\n "...), p)
	}
	if err := durable.WriteFile(name, append(text, fileEnd...), 0o600); err != nil {
		return err
	}
	f.end, f.compacted = int64(len(text)), int64(len(text))
	f.info, _ = os.Stat(name) // on an error the next change rewrites the file
	return nil
}

// load replaces the entries with those of a state file. A missing or empty file has none. The caller holds writeMu
// or is the only user of the store.
func (s *store) load(name string) error {
	info, _ := os.Stat(name) // before reading, so that a concurrent write is noticed
	raw, err := os.ReadFile(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("open() %q failed (%s)", name, errno.Text(err))
	}
	list, intact, err := parseState(raw)
	if err != nil {
		return fmt.Errorf("state file %q: %w", name, err)
	}
	s.file = stateFile{}
	// Two spellings of one network are different members, and neither would reliably override the other.
	if canonical := s.swap(list); canonical && intact && len(list) > 0 {
		members := bytes.TrimSuffix(bytes.TrimRight(raw, jsonSpace), []byte("}"))
		s.file = stateFile{info: info, end: int64(len(bytes.TrimRight(members, jsonSpace)))}
	}
	return nil
}

// parseState decodes a state file. intact is false if the text is not valid JSON as it stands.
func parseState(raw []byte) (list []Pair, intact bool, err error) {
	text := raw
	if intact = json.Valid(raw); !intact {
		if text, err = config.PlainText(raw); err == nil && len(bytes.Trim(text, jsonSpace)) == 0 {
			return nil, false, nil
		}
		if text, err = config.PlainJSON(raw); err != nil {
			if text = dropTornAppend(raw); !json.Valid(text) {
				return nil, false, err
			}
		}
	}
	var members map[string]json.RawMessage
	if json.Unmarshal(text, &members) != nil {
		return nil, false, errors.New("not a JSON object")
	}
	list = make([]Pair, 0, len(members))
	for key, value := range members {
		var r record
		into := any(&r.Value)
		if value[0] == '{' {
			into = &r
		}
		if json.Unmarshal(value, into) != nil {
			return nil, false, fmt.Errorf(`the value of %q is neither a string nor an object with "value" and "until"`, key)
		}
		list = append(list, Pair{key, r.Value, r.Until})
	}
	return list, intact, nil
}

// dropTornAppend returns text without an append that a power failure interrupted, or nil if text does not end in
// one. That change was never acknowledged.
func dropTornAppend(text []byte) []byte {
	text = bytes.TrimRight(text, jsonSpace+"\x00")
	before, after, closed := bytes.Cut(text, []byte("\n}"))
	if !closed { // only the start of the member reached the disk
		if i := bytes.LastIndex(text, []byte("\n,")); i >= 0 {
			return append(text[:i:i], fileEnd...)
		}
		return nil
	}
	// The block with the old closing brace is unchanged, and is followed by zeros, padding or the end of the member.
	rest, ok := bytes.CutSuffix(after, []byte("\n}"))
	if len(after) == 0 || ok && bytes.LastIndexByte(rest, '\n') <= 0 {
		return append(slices.Clip(before), fileEnd...)
	}
	return nil
}
