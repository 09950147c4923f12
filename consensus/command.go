package consensus

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"unicode/utf8"

	"github.com/weir-lb/weir/internal/durable"
)

// Command is one entry of the Raft log.
type Command struct {
	Request RequestID // for deduplicating retries; zero disables that
	Actor   string    // who requested the change; at most 255 bytes
	// Skippable lets nodes that do not know the kind of change skip it.
	Skippable bool
	// Note annotates the change in the history.
	Note Note
	// IfRevision, if not nil, rejects the command if the upstream has changed since that revision.
	IfRevision *Revision
	// IfKeyval, if not nil, rejects the command if a keyval entry has changed since it was read.
	IfKeyval *KeyvalCondition
	// Change is the operation. It is nil in a skippable command of an unknown kind.
	Change Change
}

// Change is an operation on a State. Only types of this package implement it.
type Change interface {
	apply(d *draft) *refusal
}

// The envelope is magic(2) kind(2) level(2) flags(2) request(16) actor(1+n) payload(4+n) crc32c(4), with big-endian
// numbers and a JSON payload. The checksum is needed because the log store has none on disk.
const (
	magic         = 0x7e57
	flagSkippable = 1
	headerSize    = 2 + 2 + 2 + 2 + 16
	maxActor      = 255
	// MaxCommand is the maximum size of an encoded command, in bytes.
	MaxCommand = 512 << 10
)

// Errors returned by Decode.
var (
	// ErrDamaged means that a command is corrupt. The log cannot be applied any further, because skipping an entry
	// would make the state diverge.
	ErrDamaged = errors.New("damaged command")
	// ErrNewer means that a newer version of weir wrote a snapshot or a command that cannot be skipped. That version
	// can still read it.
	ErrNewer = durable.ErrNewer
)

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

// Encode returns the command in its log format.
func (c *Command) Encode() ([]byte, error) { return kinds().encode(c) }

func (v kindTable) encode(c *Command) ([]byte, error) {
	k, err := v.byChange(c.Change)
	if err != nil {
		return nil, err
	}
	level, err := v.level(c.Change)
	if err != nil {
		return nil, err
	}
	payload, err := json.Marshal(c.Change)
	if err != nil {
		return nil, fmt.Errorf("command %T: %w", c.Change, err)
	}
	if len(c.Actor) > maxActor || !utf8.ValidString(c.Actor) {
		return nil, fmt.Errorf("actor %q of a command is too long or not UTF-8", c.Actor)
	}
	var flags uint16
	if c.Skippable {
		flags |= flagSkippable
	}
	return encodeEnvelope(envelopeHeader{kind: k.number, level: level, flags: flags, request: c.Request, actor: c.Actor}, payload)
}

// envelopeHeader holds the envelope fields that precede the payload.
type envelopeHeader struct {
	kind, level, flags uint16
	request            RequestID
	actor              string
}

func encodeEnvelope(h envelopeHeader, payload []byte) ([]byte, error) {
	b := binary.BigEndian.AppendUint16(nil, magic)
	b = binary.BigEndian.AppendUint16(b, h.kind)
	b = binary.BigEndian.AppendUint16(b, h.level)
	b = binary.BigEndian.AppendUint16(b, h.flags)
	b = append(b, h.request[:]...)
	b = append(append(b, byte(len(h.actor))), h.actor...)
	b = append(binary.BigEndian.AppendUint32(b, uint32(len(payload))), payload...)
	b = binary.BigEndian.AppendUint32(b, checksum(b))
	if len(b) > MaxCommand {
		return nil, fmt.Errorf("command of %d bytes, more than %d", len(b), MaxCommand)
	}
	return b, nil
}

// decodeEnvelope validates an envelope and returns its header and payload.
func decodeEnvelope(b []byte) (h envelopeHeader, payload []byte, err error) {
	if len(b) > MaxCommand || len(b) < headerSize+1+4+4 || binary.BigEndian.Uint16(b) != magic {
		return h, nil, fmt.Errorf("%w: %d bytes that are no envelope", ErrDamaged, len(b))
	}
	body, sum := b[:len(b)-4], binary.BigEndian.Uint32(b[len(b)-4:])
	if checksum(body) != sum {
		return h, nil, fmt.Errorf("%w: its checksum is wrong", ErrDamaged)
	}
	h.kind, h.level, h.flags = binary.BigEndian.Uint16(b[2:]), binary.BigEndian.Uint16(b[4:]), binary.BigEndian.Uint16(b[6:])
	copy(h.request[:], b[8:])
	rest := body[headerSize:]
	n := int(rest[0])
	if rest = rest[1:]; len(rest) < n+4 {
		return h, nil, fmt.Errorf("%w: its actor is cut off", ErrDamaged)
	}
	h.actor, rest = string(rest[:n]), rest[n:]
	if !utf8.ValidString(h.actor) || uint64(binary.BigEndian.Uint32(rest)) != uint64(len(rest)-4) {
		return h, nil, fmt.Errorf("%w: its lengths do not fit", ErrDamaged)
	}
	return h, rest[4:], nil
}

// Decode parses a command from the log. Its errors wrap ErrDamaged or ErrNewer.
func Decode(b []byte) (Command, error) { return kinds().decode(b) }

func (v kindTable) decode(b []byte) (Command, error) {
	h, payload, err := decodeEnvelope(b)
	if err != nil {
		return Command{}, err
	}
	c := Command{Request: h.request, Actor: h.actor, Skippable: h.flags&flagSkippable != 0}
	k, newest := v.byNumber(h.kind), v.maxLevel()
	switch {
	case h.level > newest && c.Skippable:
		return c, nil
	case h.level > newest:
		return Command{}, fmt.Errorf("%w: kind %d of level %d, this program knows level %d", ErrNewer, h.kind, h.level, newest)
	case k == nil:
		return Command{}, fmt.Errorf("%w: level %d has no kind %d", ErrDamaged, h.level, h.kind)
	}
	c.Change = k.newChange()
	if err := unmarshalStrict(payload, c.Change); err != nil {
		return Command{}, fmt.Errorf("%w: kind %d: %w", ErrDamaged, h.kind, err)
	}
	return c, nil
}

// unmarshalStrict decodes JSON and rejects unknown fields, because a node that ignored one would diverge from the
// others.
func unmarshalStrict(text []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return err
	}
	if _, err := d.Token(); err != io.EOF {
		return errors.New("more than one value")
	}
	return nil
}

// batchItem is the encoded form of one change in a Batch.
type batchItem struct {
	Kind   uint16          `json:"kind"`
	Change json.RawMessage `json:"change"`
}

// MarshalJSON encodes each change with its kind.
func (b Batch) MarshalJSON() ([]byte, error) {
	list, known := make([]batchItem, 0, len(b)), kinds()
	for _, c := range b {
		k, err := known.byChange(c)
		if err == nil && k.number == kindBatch {
			err = errors.New("a batch inside a batch")
		}
		if err != nil {
			return nil, err
		}
		text, err := json.Marshal(c)
		if err != nil {
			return nil, err
		}
		list = append(list, batchItem{k.number, text})
	}
	return json.Marshal(list)
}

// UnmarshalJSON decodes the output of MarshalJSON.
func (b *Batch) UnmarshalJSON(text []byte) error {
	var list []batchItem
	if err := unmarshalStrict(text, &list); err != nil {
		return err
	}
	known := kinds()
	for _, m := range list {
		k := known.byNumber(m.Kind)
		if k == nil || m.Kind == kindBatch {
			return fmt.Errorf("kind %d inside a batch", m.Kind)
		}
		c := k.newChange()
		if err := unmarshalStrict(m.Change, c); err != nil {
			return err
		}
		*b = append(*b, c)
	}
	return nil
}
