package node

import (
	"bytes"
	"encoding/gob"
	"path/filepath"
	"syscall"
)

// configSnapshot records the configuration files that the privileged process read, so that the serving process can
// parse the same input.
type configSnapshot struct {
	Load  uint32              // number of the configuration
	Files map[string][]byte   // by name
	None  map[string]uint32   // errno of each file that could not be read
	Why   []string            // details of those errors
	Names map[string][]string // matches of each glob pattern

	read func(name string) ([]byte, error) // reads a file; nil in the serving process
	size int
}

// readFile reads a file for config.Options.
func (t *configSnapshot) readFile(name string) ([]byte, error) {
	if text, known := t.Files[name]; known {
		return text, nil
	}
	if no, known := t.None[name]; known {
		return nil, syscall.Errno(no)
	}
	if t.read == nil {
		return nil, syscall.ENOENT
	}
	text, err := t.read(name)
	if t.size += len(text); t.size > maxMessage/2 {
		err = &fileTooLargeError{name}
	}
	if err == nil {
		setMapEntry(&t.Files, name, text)
		return text, nil
	}
	setMapEntry(&t.None, name, errnoOf(err))
	if why := denialReason(err); why != "" {
		t.Why = append(t.Why, why)
	}
	return nil, err
}

// rereadAll reads all recorded files again.
func (t *configSnapshot) rereadAll() {
	before := t.Files
	t.Files, t.size = nil, 0
	for name := range before {
		_, _ = t.readFile(name) // the error is recorded for the serving process
	}
}

// glob finds files for config.Options.
func (t *configSnapshot) glob(pattern string) ([]string, error) {
	if t.read == nil {
		_, err := filepath.Match(pattern, "") // a bad pattern is Glob's only error
		return t.Names[pattern], err
	}
	names, err := filepath.Glob(pattern)
	setMapEntry(&t.Names, pattern, names)
	return names, err
}

func setMapEntry[V any](in *map[string]V, name string, v V) {
	if *in == nil {
		*in = map[string]V{}
	}
	(*in)[name] = v
}

func (t *configSnapshot) encode() ([]byte, error) {
	var b bytes.Buffer
	err := gob.NewEncoder(&b).Encode(t)
	return b.Bytes(), err
}

func decodeConfigSnapshot(text []byte) (*configSnapshot, error) {
	t := &configSnapshot{}
	return t, gob.NewDecoder(bytes.NewReader(text)).Decode(t)
}
