package state

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/weir-lb/weir/config"
)

// ErrCorruptSnapshot means that a snapshot is corrupt. No part of it is used.
var ErrCorruptSnapshot = errors.New("corrupt snapshot")

// A snapshot consists of a header line with the format name and version, a series of records (1-byte kind, 4-byte
// length, JSON) that ends with kind 0, and the SHA-256 of all that. Older binaries reject unknown records and fields. A
// new record kind or field therefore raises the snapshot version, and may be introduced only by a command of a higher
// feature level, which commits only when all nodes support it.
const (
	snapshotMagic   = "weir state "
	snapshotVersion = 4 // highest supported version; State.snapshotVersion picks the one to write
	maxRecordSize   = 64 << 20
)

func snapshotHeader(version int) string { return fmt.Sprintf("%s%d\n", snapshotMagic, version) }

// The record kinds, in the order in which they appear.
const (
	recordEnd byte = iota
	recordStateHeader
	recordUpstream
	recordDNSAnswer
	recordKeyRing
	recordNode
	recordCachedResult
	recordKeyval
	recordDocument
)

// stateHeaderRecord holds the scalar fields of a State.
type stateHeaderRecord struct {
	Index   uint64  `json:"index"`
	Now     int64   `json:"now"`
	Cluster Cluster `json:"cluster"`
}

// ringRecord is a key ring as encoded in a snapshot.
type ringRecord struct {
	Kind KeyRingKind `json:"kind"`
	Keys KeyRing     `json:"keys"`
}

// WriteSnapshot writes the state to w. Equal states produce identical bytes. The state is immutable, so writing blocks
// no other goroutine.
func (s *State) WriteSnapshot(w io.Writer) error {
	sum := sha256.New()
	out := &recordWriter{w: io.MultiWriter(w, sum)}
	out.write([]byte(snapshotHeader(s.snapshotVersion())))
	out.writeRecord(recordStateHeader, stateHeaderRecord{s.appliedIndex, s.lastLogTimestampMillis, s.cluster})
	for name, e := range s.upstreamEdits.All() {
		out.writeRecord(recordUpstream, tableEntry[config.UpstreamKey, UpstreamEdits]{name, e})
	}
	for _, a := range s.dnsAnswers.All() {
		out.writeRecord(recordDNSAnswer, a)
	}
	for kind, ring := range s.keyRings {
		if len(ring) > 0 {
			out.writeRecord(recordKeyRing, ringRecord{KeyRingKind(kind), ring})
		}
	}
	for id, n := range s.nodes.All() {
		out.writeRecord(recordNode, tableEntry[NodeID, Node]{id, n})
	}
	for _, r := range s.recentResults.resultByLogIndex.All() {
		out.writeRecord(recordCachedResult, r)
	}
	for at, p := range s.keyvals.All() {
		out.writeRecord(recordKeyval, tableEntry[string, KeyvalEntry]{at, p})
	}
	for key, doc := range s.documents.All() {
		out.writeRecord(recordDocument, tableEntry[string, Document]{key, doc})
	}
	out.writeRecord(recordEnd, nil)
	out.write(sum.Sum(nil))
	if out.err != nil {
		return fmt.Errorf("write snapshot at index %d: %w", s.appliedIndex, out.err)
	}
	return nil
}

// snapshotVersion returns the lowest snapshot format version that can represent s.
func (s *State) snapshotVersion() int {
	switch {
	case len(s.documents) > 0:
		return 4
	case s.hasAddressAdminState():
		return 3
	case len(s.keyvals) > 0:
		return 2
	}
	return 1
}

// recordWriter writes snapshot records. After the first error it writes no more.
type recordWriter struct {
	w   io.Writer
	err error
}

func (r *recordWriter) write(b []byte) {
	if r.err == nil {
		_, r.err = r.w.Write(b)
	}
}

func (r *recordWriter) writeRecord(kind byte, value any) {
	text, err := json.Marshal(value)
	if err == nil && len(text) > maxRecordSize {
		err = fmt.Errorf("snapshot record too large: %d bytes", len(text))
	}
	r.err = cmp.Or(r.err, err)
	r.write(binary.BigEndian.AppendUint32([]byte{kind}, uint32(len(text))))
	r.write(text)
}

// ReadSnapshot reads the output of WriteSnapshot. It returns ErrCorruptSnapshot, ErrNewerFormat or an error from r.
func ReadSnapshot(r io.Reader) (*State, error) {
	sum := sha256.New()
	in := io.TeeReader(r, sum)
	if err := readVersion(in); err != nil {
		return nil, err
	}
	var s snapshotReader
	var buffer bytes.Buffer
	var unknown error // first error from decoding a record; with a valid checksum, it means that a newer weir wrote the snapshot
	last := recordStateHeader
	for {
		kind, text, err := readRecord(in, &buffer)
		if err != nil {
			return nil, err
		}
		if kind == recordEnd {
			break
		}
		if kind < last {
			return nil, fmt.Errorf("%w: records are out of order", ErrCorruptSnapshot)
		}
		last = kind
		if err := s.addRecord(kind, text); err != nil && unknown == nil {
			unknown = fmt.Errorf("%w: decode snapshot record type %d: %w", ErrNewerFormat, kind, err)
		}
	}
	want := sum.Sum(nil)
	rest, err := io.ReadAll(io.LimitReader(r, sha256.Size+1))
	switch {
	case err != nil:
		return nil, err
	case !bytes.Equal(rest, want):
		return nil, fmt.Errorf("%w: checksum mismatch", ErrCorruptSnapshot)
	case unknown != nil:
		return nil, unknown
	}
	return s.buildState()
}

// readVersion reads a snapshot's header line and checks its format name and version.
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
		return fmt.Errorf("%w: invalid header %q", ErrCorruptSnapshot, line)
	case version > snapshotVersion:
		return fmt.Errorf("%w: snapshot format version %d, this binary supports up to %d", ErrNewerFormat, version, snapshotVersion)
	}
	return nil
}

// readRecord reads the next record into b, so text is valid until the next call.
func readRecord(in io.Reader, b *bytes.Buffer) (kind byte, text []byte, err error) {
	var header [5]byte
	if _, err := io.ReadFull(in, header[:]); err != nil {
		return 0, nil, snapshotReadError(err)
	}
	size := binary.BigEndian.Uint32(header[1:])
	if size > maxRecordSize {
		return 0, nil, fmt.Errorf("%w: record too large (%d bytes)", ErrCorruptSnapshot, size)
	}
	// Grow the buffer as data arrives, so that a bogus length cannot force a large allocation.
	b.Reset()
	if _, err := io.CopyN(b, in, int64(size)); err != nil {
		return 0, nil, snapshotReadError(err)
	}
	return header[0], b.Bytes(), nil
}

// snapshotReadError distinguishes a truncated snapshot from an I/O error.
func snapshotReadError(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: unexpected end of file", ErrCorruptSnapshot)
	}
	return fmt.Errorf("read snapshot: %w", err)
}

// snapshotReader accumulates the records of a snapshot.
type snapshotReader struct {
	state         State // the state being read; buildState fills in its tables from the slices below
	upstreams     []tableEntry[config.UpstreamKey, UpstreamEdits]
	dnsAnswers    []tableEntry[string, DNSAnswer]
	nodes         []tableEntry[NodeID, Node]
	cachedResults []cachedResult
	keyvals       []tableEntry[string, KeyvalEntry]
	documents     []tableEntry[string, Document]
}

// buildState returns the state, or an error if the records are out of order.
func (s *snapshotReader) buildState() (*State, error) {
	results, ok := newResultCache(s.cachedResults)
	if !ok || !entriesSortedAndNonNil(s.upstreams) || !entriesSortedAndNonNil(s.dnsAnswers) ||
		!entriesSortedAndNonNil(s.nodes) || !entriesSortedAndNonNil(s.keyvals) || !entriesSortedAndNonNil(s.documents) {
		return nil, fmt.Errorf("%w: records are out of order", ErrCorruptSnapshot)
	}
	state := &s.state
	state.upstreamEdits = tableOf(s.upstreams)
	state.dnsAnswers = tableOf(s.dnsAnswers)
	state.nodes = tableOf(s.nodes)
	state.recentResults = results
	state.keyvals = tableOf(s.keyvals)
	state.documents = tableOf(s.documents)
	return state, nil
}

// addRecord decodes one snapshot record and adds it to the state being read.
func (s *snapshotReader) addRecord(kind byte, text []byte) error {
	switch kind {
	case recordStateHeader:
		var b stateHeaderRecord
		err := unmarshalStrict(text, &b)
		s.state.appliedIndex = b.Index
		s.state.lastLogTimestampMillis = b.Now
		s.state.cluster = b.Cluster
		return err
	case recordUpstream:
		return appendRecord(&s.upstreams, text)
	case recordDNSAnswer:
		var a DNSAnswer
		err := unmarshalStrict(text, &a)
		s.dnsAnswers = append(s.dnsAnswers, tableEntry[string, DNSAnswer]{a.key(), &a})
		return err
	case recordKeyRing:
		var r ringRecord
		if err := unmarshalStrict(text, &r); err != nil {
			return err
		}
		if r.Kind >= NumKeyRings {
			return fmt.Errorf("unknown key ring %d", r.Kind)
		}
		s.state.keyRings[r.Kind] = r.Keys
		return nil
	case recordNode:
		return appendRecord(&s.nodes, text)
	case recordCachedResult:
		return appendRecord(&s.cachedResults, text)
	case recordKeyval:
		return appendRecord(&s.keyvals, text)
	case recordDocument:
		if entry, ok := decodeDocumentRecord(text); ok {
			s.documents = append(s.documents, entry)
			return nil
		}
		return appendRecord(&s.documents, text)
	}
	return errors.New("unknown snapshot record type")
}

func appendRecord[T any](list *[]T, text []byte) error {
	var record T
	err := unmarshalStrict(text, &record)
	*list = append(*list, record)
	return err
}
