package consensus

import (
	"bufio"
	"os"
	"path/filepath"
)

// ReadStored returns the last known good state and the history from a data directory, without locking or changing it.
func ReadStored(dir string) (*State, []HistoryEntry, error) {
	f, err := os.Open(filepath.Join(dir, lastGoodFile))
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	s, err := ReadSnapshot(bufio.NewReader(f))
	if err != nil {
		return nil, nil, err
	}
	var history changeHistory
	_ = history.load(dir) // the state is usable without it
	return s, history.all(), nil
}
