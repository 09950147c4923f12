package privsep

import (
	"bytes"
	"encoding/gob"
	"errors"
	"path/filepath"
	"syscall"

	"github.com/weir-lb/weir/config"
)

// configSnapshot records the configuration files that the privileged process read, so that the serving process can
// parse the same input. It is encoded by gob, so the field names are part of the protocol.
type configSnapshot struct {
	Load  uint32              // identifies this configuration in later requests
	Files map[string][]byte   // contents by file name
	None  map[string]uint32   // errno of each file that could not be read, and of each pattern with too many matches
	Why   []string            // explanations of why files could not be read
	Names map[string][]string // matches of each glob pattern

	readFromDisk func(name string) ([]byte, error) // reads a file; nil in the serving process
	totalBytes   int
}

func newConfigSnapshot(number uint32, read func(name string) ([]byte, error)) *configSnapshot {
	return &configSnapshot{Load: number, Files: map[string][]byte{}, None: map[string]uint32{}, Names: map[string][]string{}, readFromDisk: read}
}

// readFile implements the file reader of config.Options, recording or replaying each file.
func (snap *configSnapshot) readFile(name string) ([]byte, error) {
	if text, known := snap.Files[name]; known {
		return text, nil
	}
	if code, known := snap.None[name]; known {
		return nil, syscall.Errno(code)
	}
	if snap.readFromDisk == nil {
		return nil, syscall.ENOENT
	}
	text, err := snap.readFromDisk(name)
	snap.totalBytes += len(text)
	if snap.totalBytes > maxMessageSize/2 {
		err = errFileTooLarge(name)
	}
	if err == nil {
		snap.Files[name] = text
		return text, nil
	}
	snap.None[name] = errnoOf(err)
	if reason := errorExplanation(err); reason != "" {
		snap.Why = append(snap.Why, reason)
	}
	return nil, err
}

// rereadAll reads all recorded files again.
func (snap *configSnapshot) rereadAll() {
	before := snap.Files
	snap.Files = map[string][]byte{}
	snap.totalBytes = 0
	for name := range before {
		_, _ = snap.readFile(name) // readFile records any error in the snapshot, for the serving process
	}
}

// glob implements the glob function of config.Options, recording or replaying the matches.
func (snap *configSnapshot) glob(pattern string) ([]string, error) {
	if snap.readFromDisk == nil {
		if snap.None[pattern] == uint32(syscall.E2BIG) {
			return nil, syscall.E2BIG
		}
		_, err := filepath.Match(pattern, "") // validate the pattern, to return the same error as filepath.Glob would
		return snap.Names[pattern], err
	}
	names, err := config.Glob(pattern)
	if errors.Is(err, syscall.E2BIG) {
		snap.None[pattern] = uint32(syscall.E2BIG)
	}
	snap.Names[pattern] = names
	return names, err
}

func (snap *configSnapshot) encode() ([]byte, error) {
	var b bytes.Buffer
	err := gob.NewEncoder(&b).Encode(snap)
	return b.Bytes(), err
}

func decodeConfigSnapshot(text []byte) (*configSnapshot, error) {
	snap := &configSnapshot{}
	return snap, gob.NewDecoder(bytes.NewReader(text)).Decode(snap)
}
