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

// ErrSnapshot says that a snapshot is damaged. Nothing of it is used.
var ErrSnapshot = errors.New("unreadable snapshot")

// A snapshot is a line that names the format and its version, records, each a
// kind(1), a length(4) and JSON, and behind the last of kind 0 the SHA-256 of it
// all. Older programs take a record or a field that they do not know for damage: so
// one comes into a snapshot only by a command of a newer level, which is agreed on
// when all nodes understand it, and has the version grow.
const (
	snapshotName    = "weir state "
	snapshotVersion = 3 // see State.snapshotVersion
	maxRecord       = 64 << 20
)

func snapshotLine(version int) string { return fmt.Sprintf("%s%d\n", snapshotName, version) }

// The kinds of records, in the order in which they stand.
const (
	recordEnd byte = iota
	recordState
	recordUpstream
	recordAnswer
	recordRing
	recordNode
	recordResult
	recordPair
)

// base is the record of what is there once.
type base struct {
	Index   uint64  `json:"index"`
	Now     int64   `json:"now"`
	Cluster Cluster `json:"cluster"`
}

// ringRecord is the record of a key ring.
type ringRecord struct {
	Kind RingKind `json:"kind"`
	Keys Ring     `json:"keys"`
}

// WriteSnapshot writes the state to w. Equal states give equal bytes. The state
// does not change meanwhile, so others go on without waiting.
func (s *State) WriteSnapshot(w io.Writer) error {
	out := &recordWriter{sum: sha256.New()}
	out.w = io.MultiWriter(w, out.sum)
	out.write([]byte(snapshotLine(s.snapshotVersion())))
	out.record(recordState, base{s.index, s.now, s.cluster})
	for name, e := range s.upstreams.All() {
		out.record(recordUpstream, pair[config.UpstreamKey, Edits]{name, e})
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
		out.record(recordNode, pair[NodeID, Node]{id, n})
	}
	for _, r := range s.results.kept.All() {
		out.record(recordResult, r)
	}
	for at, p := range s.pairs.All() {
		out.record(recordPair, pair[string, Pair]{at, p})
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
	case len(s.pairs) > 0:
		return 2
	}
	return 1
}

// recordWriter stops at its first error.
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
	if err == nil && len(text) > maxRecord {
		err = fmt.Errorf("a record of %d bytes", len(text))
	}
	if err != nil && o.err == nil {
		o.err = err
	}
	o.write(binary.BigEndian.AppendUint32([]byte{kind}, uint32(len(text))))
	o.write(text)
}

// ReadSnapshot reads what WriteSnapshot wrote. Its errors are ErrSnapshot, ErrNewer
// and those of r.
func ReadSnapshot(r io.Reader) (*State, error) {
	sum := sha256.New()
	in := io.TeeReader(r, sum)
	if err := readVersion(in); err != nil {
		return nil, err
	}
	var s snapshotReader
	var unknown error // what is whole, and yet not understood, somebody wrote who knows more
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
		if err := s.take(kind, text); err != nil && unknown == nil {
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
	return s.done()
}

// readVersion reads the first line.
func readVersion(in io.Reader) error {
	var line []byte
	for at := make([]byte, 1); at[0] != '\n' && len(line) < 2*len(snapshotName); line = append(line, at[0]) {
		if _, err := io.ReadFull(in, at); err != nil {
			return cut(err)
		}
	}
	version := 0
	_, err := fmt.Sscanf(string(line), snapshotName+"%d\n", &version)
	switch {
	case err != nil || version < 1 || string(line) != snapshotLine(version):
		return fmt.Errorf("%w: it begins with %q", ErrSnapshot, line)
	case version > snapshotVersion:
		return fmt.Errorf("%w: a snapshot of version %d, this program knows version %d", ErrNewer, version, snapshotVersion)
	}
	return nil
}

func readRecord(in io.Reader) (kind byte, text []byte, err error) {
	var head [5]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return 0, nil, cut(err)
	}
	size := binary.BigEndian.Uint32(head[1:])
	if size > maxRecord {
		return 0, nil, fmt.Errorf("%w: a record of %d bytes", ErrSnapshot, size)
	}
	// Read as it comes: a length that lies must not cost its memory.
	var b bytes.Buffer
	if _, err := io.CopyN(&b, in, int64(size)); err != nil {
		return 0, nil, cut(err)
	}
	return head[0], b.Bytes(), nil
}

// cut tells a snapshot that ends early from one that cannot be read.
func cut(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: it is cut off", ErrSnapshot)
	}
	return fmt.Errorf("read snapshot: %w", err)
}

// snapshotReader is a state in the making.
type snapshotReader struct {
	state     State // without what follows
	upstreams []pair[config.UpstreamKey, Edits]
	answers   []pair[string, Answer]
	nodes     []pair[NodeID, Node]
	results   []*remembered
	pairs     []pair[string, Pair]
}

// done returns the state, if all is in order.
func (s *snapshotReader) done() (*State, error) {
	results, ok := resultsOf(s.results)
	if !ok || !sortedPairs(s.upstreams) || !sortedPairs(s.answers) || !sortedPairs(s.nodes) || !sortedPairs(s.pairs) {
		return nil, fmt.Errorf("%w: records are out of order", ErrSnapshot)
	}
	state := &s.state
	state.upstreams, state.answers, state.nodes, state.results, state.pairs = tableOf(s.upstreams), tableOf(s.answers), tableOf(s.nodes), results, tableOf(s.pairs)
	return state, nil
}

// take puts a record in its place.
func (s *snapshotReader) take(kind byte, text []byte) error {
	switch kind {
	case recordState:
		var b base
		err := strictly(text, &b)
		s.state.index, s.state.now, s.state.cluster = b.Index, b.Now, b.Cluster
		return err
	case recordUpstream:
		var p pair[config.UpstreamKey, Edits]
		err := strictly(text, &p)
		s.upstreams = append(s.upstreams, p)
		return err
	case recordAnswer:
		var a Answer
		err := strictly(text, &a)
		s.answers = append(s.answers, pair[string, Answer]{a.key(), &a})
		return err
	case recordRing:
		var r ringRecord
		if err := strictly(text, &r); err != nil {
			return err
		}
		if r.Kind >= ringCount {
			return fmt.Errorf("no key ring %d", r.Kind)
		}
		s.state.rings[r.Kind] = r.Keys
		return nil
	case recordNode:
		var p pair[NodeID, Node]
		err := strictly(text, &p)
		s.nodes = append(s.nodes, p)
		return err
	case recordResult:
		r := &remembered{}
		err := strictly(text, r)
		s.results = append(s.results, r)
		return err
	case recordPair:
		var p pair[string, Pair]
		err := strictly(text, &p)
		s.pairs = append(s.pairs, p)
		return err
	}
	return errors.New("unknown to this program")
}
