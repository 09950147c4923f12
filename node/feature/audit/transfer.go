package audit

import (
	"context"
	"encoding/json"
	"io"
	"slices"
	"time"
)

// Archive is the audit log in a backup. Its JSON form is part of the backup format.
type Archive struct {
	Version int       `json:"version"`
	Records []*record `json:"records"`
}

// Export returns the log of the whole cluster, or nil if it is empty.
func (s *Service) Export(ctx context.Context) *Archive {
	s.catchUp(ctx)
	list := s.allRecords()
	if len(list) == 0 {
		return nil
	}
	slices.SortFunc(list, compareAge)
	return &Archive{Version: formatVersion, Records: list}
}

// Import adds the entries of a backup that the log lacks, as far as their groups have space. It never changes or displaces an entry,
// whatever the backup contains. a may be nil. It reports whether the format is supported.
func (s *Service) Import(ctx context.Context, a *Archive) (isSupported bool) {
	if a == nil || a.Version > formatVersion {
		return a == nil
	}
	s.catchUp(ctx)
	var added []*record
	now := time.Now().UnixMicro()
	s.mu.Lock()
	for _, r := range slices.Backward(a.Records) {
		if r == nil {
			continue
		}
		r.Sequence = min(r.Sequence, now)
		isNew := r.normalize() && s.records.byID[r.ID] == nil
		hasSpace := len(s.records.groups[r.Group]) < MaxEntriesPerGroup
		// Leave half of the groups to this cluster's own actions.
		hasGroup := s.records.groups[r.Group] != nil || len(s.records.groups) < maxGroups/2
		if isNew && hasSpace && hasGroup && s.merge(r, fromArchive) {
			added = append(added, r)
		}
	}
	s.mu.Unlock()
	if len(added) > 0 {
		s.replicate(syncTimeout, added...)
	}
	return true
}

// WriteHandover writes what the new process of an upgrade cannot read from the data directory. The controller must have stopped.
func (s *Service) WriteHandover(w io.Writer) error {
	if s.journal.isComplete() {
		return nil
	}
	_, err := w.Write(encodeRecords(s.allRecords()))
	return err
}

// LoadHandover merges the output of WriteHandover.
func (s *Service) LoadHandover(text []byte) error {
	list, err := decodeRecords(text)
	s.mergeAll(list, fromArchive)
	return err
}

// forwardToPrimary passes a record to the process that has replaced this one in an upgrade, and reports whether there is one.
func (s *Service) forwardToPrimary(r *record) bool {
	return s.opts.ForwardToPrimary != nil && s.opts.ForwardToPrimary(jsonLine(r))
}

// AddForwarded stores a record that an old process has passed to Options.ForwardToPrimary.
func (s *Service) AddForwarded(text json.RawMessage) {
	r := &record{}
	if json.Unmarshal(text, r) == nil && s.mergeAll([]*record{r}, fromArchive) > 0 {
		s.replicate(shortWait, r)
	}
}
