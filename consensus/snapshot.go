package consensus

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/weir-lb/weir/config"
)

// ErrSnapshot means that a snapshot is corrupt. No part of it is used.
var ErrSnapshot = errors.New("unreadable snapshot")

// A snapshot consists of a header line with the format name and version, a series of records (kind(1), length(4), JSON)
// that ends with kind 0, and the SHA-256 of all that. Older binaries reject unknown records and fields. A new one may
// therefore be introduced only by a command of a higher level, which commits only when all nodes support it, and it
// raises the snapshot version.
const (
	snapshotMagic   = "weir state "
	snapshotVersion = 3 // see State.snapshotVersion
	maxRecordSize   = 64 << 20
)

func snapshotHeader(version int) string { return fmt.Sprintf("%s%d\n", snapshotMagic, version) }

// The record kinds, in the order in which they appear.
const (
	recordEnd byte = iota
	recordState
	recordUpstream
	recordAnswer
	recordRing
	recordNode
	recordResult
	recordKeyval
)

// stateRecord holds the scalar fields of a State.
type stateRecord struct {
	Index   uint64  `json:"index"`
	Now     int64   `json:"now"`
	Cluster Cluster `json:"cluster"`
}

// ringRecord is the record of a key ring.
type ringRecord struct {
	Kind RingKind `json:"kind"`
	Keys Ring     `json:"keys"`
}

// WriteSnapshot writes the state to w. Equal states produce identical bytes. The state is immutable, so writing blocks
// no other goroutine.
func (s *State) WriteSnapshot(w io.Writer) error {
	out := &recordWriter{sum: sha256.New()}
	out.w = io.MultiWriter(w, out.sum)
	out.write([]byte(snapshotHeader(s.snapshotVersion())))
	out.record(recordState, stateRecord{s.index, s.now, s.cluster})
	for name, e := range s.upstreams.All() {
		out.record(recordUpstream, tableEntry[config.UpstreamKey, Edits]{name, e})
	}
	for _, a := range s.answers.All() {
		out.record(recordAnswer, a)
	}
	for kind, ring := range s.rings {
		if len(ring) > 0 {
			out.record(recordRing, ringRecord{RingKind(kind), ring})
		}
	}
	for id, n := range s.nodes.All() {
		out.record(recordNode, tableEntry[NodeID, Node]{id, n})
	}
	for _, r := range s.results.byIndex.All() {
		out.record(recordResult, r)
	}
	for at, p := range s.keyvals.All() {
		out.record(recordKeyval, tableEntry[string, KeyvalEntry]{at, p})
	}
	out.record(recordEnd, nil)
	if out.err != nil {
		return fmt.Errorf("write snapshot of index %d: %w", s.index, out.err)
	}
	if _, err := w.Write(out.sum.Sum(nil)); err != nil {
		return fmt.Errorf("write snapshot of index %d: %w", s.index, err)
	}
	return nil
}

// snapshotVersion returns the lowest version that can hold s.
func (s *State) snapshotVersion() int {
	switch {
	case s.hasAddressState():
		return 3
	case len(s.keyvals) > 0:
		return 2
	}
	return 1
}

// recordWriter writes records until the first error.
type recordWriter struct {
	w   io.Writer
	sum hash.Hash
	err error
}

func (o *recordWriter) write(b []byte) {
	if o.err == nil {
		_, o.err = o.w.Write(b)
	}
}

func (o *recordWriter) record(kind byte, value any) {
	text, err := json.Marshal(value)
	if err == nil && len(text) > maxRecordSize {
		err = fmt.Errorf("a record of %d bytes", len(text))
	}
	if err != nil && o.err == nil {
		o.err = err
	}
	o.write(binary.BigEndian.AppendUint32([]byte{kind}, uint32(len(text))))
	o.write(text)
}

// ReadSnapshot reads the output of WriteSnapshot. It returns ErrSnapshot, ErrNewer or an error from r.
func ReadSnapshot(r io.Reader) (*State, error) {
	sum := sha256.New()
	in := io.TeeReader(r, sum)
	if err := readVersion(in); err != nil {
		return nil, err
	}
	var s snapshotReader
	var unknown error // an undecodable record with a valid checksum is from a newer version
	last := recordState
	for {
		kind, text, err := readRecord(in)
		if err != nil {
			return nil, err
		}
		if kind == recordEnd {
			break
		}
		if kind < last {
			return nil, fmt.Errorf("%w: records are out of order", ErrSnapshot)
		}
		last = kind
		if err := s.addRecord(kind, text); err != nil && unknown == nil {
			unknown = fmt.Errorf("%w: record of kind %d: %w", ErrNewer, kind, err)
		}
	}
	want := sum.Sum(nil)
	rest, err := io.ReadAll(io.LimitReader(r, sha256.Size+1))
	switch {
	case err != nil:
		return nil, err
	case !bytes.Equal(rest, want):
		return nil, fmt.Errorf("%w: its checksum is wrong", ErrSnapshot)
	case unknown != nil:
		return nil, unknown
	}
	return s.finish()
}

// readVersion reads and checks the header line.
func readVersion(in io.Reader) error {
	var line []byte
	for at := make([]byte, 1); at[0] != '\n' && len(line) < 2*len(snapshotMagic); line = append(line, at[0]) {
		if _, err := io.ReadFull(in, at); err != nil {
			return snapshotReadError(err)
		}
	}
	version := 0
	_, err := fmt.Sscanf(string(line), snapshotMagic+"%d\n", &version)
	switch {
	case err != nil || version < 1 || string(line) != snapshotHeader(version):
		return fmt.Errorf("%w: it begins with %q", ErrSnapshot, line)
	case version > snapshotVersion:
		return fmt.Errorf("%w: a snapshot of version %d, this program knows version %d", ErrNewer, version, snapshotVersion)
	}
	return nil
}

func readRecord(in io.Reader) (kind byte, text []byte, err error) {
	var header [5]byte
	if _, err := io.ReadFull(in, header[:]); err != nil {
		return 0, nil, snapshotReadError(err)
	}
	size := binary.BigEndian.Uint32(header[1:])
	if size > maxRecordSize {
		return 0, nil, fmt.Errorf("%w: a record of %d bytes", ErrSnapshot, size)
	}
	// Grow the buffer as data arrives, so that a bogus length cannot force a large allocation.
	var b bytes.Buffer
	if _, err := io.CopyN(&b, in, int64(size)); err != nil {
		return 0, nil, snapshotReadError(err)
	}
	return header[0], b.Bytes(), nil
}

// snapshotReadError distinguishes a truncated snapshot from an I/O error.
func snapshotReadError(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: it is cut off", ErrSnapshot)
	}
	return fmt.Errorf("read snapshot: %w", err)
}

// snapshotReader accumulates the records of a snapshot.
type snapshotReader struct {
	state     State // without the tables below
	upstreams []tableEntry[config.UpstreamKey, Edits]
	answers   []tableEntry[string, Answer]
	nodes     []tableEntry[NodeID, Node]
	results   []*cachedResult
	keyvals   []tableEntry[string, KeyvalEntry]
}

// finish returns the state, or an error if the records are out of order.
func (s *snapshotReader) finish() (*State, error) {
	results, ok := newResultCache(s.results)
	if !ok || !validEntries(s.upstreams) || !validEntries(s.answers) || !validEntries(s.nodes) || !validEntries(s.keyvals) {
		return nil, fmt.Errorf("%w: records are out of order", ErrSnapshot)
	}
	state := &s.state
	state.upstreams, state.answers, state.nodes, state.results, state.keyvals = tableOf(s.upstreams), tableOf(s.answers), tableOf(s.nodes), results, tableOf(s.keyvals)
	return state, nil
}

// addRecord decodes one record.
func (s *snapshotReader) addRecord(kind byte, text []byte) error {
	switch kind {
	case recordState:
		var b stateRecord
		err := unmarshalStrict(text, &b)
		s.state.index, s.state.now, s.state.cluster = b.Index, b.Now, b.Cluster
		return err
	case recordUpstream:
		var p tableEntry[config.UpstreamKey, Edits]
		err := unmarshalStrict(text, &p)
		s.upstreams = append(s.upstreams, p)
		return err
	case recordAnswer:
		var a Answer
		err := unmarshalStrict(text, &a)
		s.answers = append(s.answers, tableEntry[string, Answer]{a.key(), &a})
		return err
	case recordRing:
		var r ringRecord
		if err := unmarshalStrict(text, &r); err != nil {
			return err
		}
		if r.Kind >= ringCount {
			return fmt.Errorf("no key ring %d", r.Kind)
		}
		s.state.rings[r.Kind] = r.Keys
		return nil
	case recordNode:
		var p tableEntry[NodeID, Node]
		err := unmarshalStrict(text, &p)
		s.nodes = append(s.nodes, p)
		return err
	case recordResult:
		r := &cachedResult{}
		err := unmarshalStrict(text, r)
		s.results = append(s.results, r)
		return err
	case recordKeyval:
		var p tableEntry[string, KeyvalEntry]
		err := unmarshalStrict(text, &p)
		s.keyvals = append(s.keyvals, p)
		return err
	}
	return errors.New("unknown to this program")
}
