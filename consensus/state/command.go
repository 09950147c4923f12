package state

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
	RequestID RequestID // identifies retries of the same request; zero disables deduplication
	Actor     string    // who requested the change; at most 255 bytes
	// SkipIfUnknown lets a node skip the command if its binary does not know this type of Change.
	SkipIfUnknown bool
	// Note annotates the command's entry in the change history.
	Note Note
	// IfRevision, if not nil, rejects the command if the upstream has changed since that revision.
	IfRevision *UpstreamRevision
	// IfKeyval, if not nil, rejects the command if a keyval entry has changed since it was read.
	IfKeyval *KeyvalCondition
	// Change is the operation. It is nil if the command is Skippable and this binary does not know its type of Change.
	Change Change
}

// Change is an operation on a State. Only types of this package implement it.
type Change interface {
	apply(d *draftState) *rejection
}

// An encoded command has these fields, with sizes in bytes: magic(2) kind(2) level(2) flags(2) request(16) actor(1+n)
// payload(4+n) crc32c(4). Numbers are big-endian and the payload is JSON. The checksum is needed because the log store
// has none on disk.
const (
	commandMagic       = 0x7e57
	flagSkipIfUnknown  = 1
	envelopeHeaderSize = 2 + 2 + 2 + 2 + 16
	maxActorLen        = 255
	// MaxCommandSize is the maximum size of an encoded command, in bytes.
	MaxCommandSize = 512 << 10
)

// Errors returned by Decode.
var (
	// ErrCorruptCommand means that a command is corrupt. The log cannot be applied any further, because skipping an entry
	// would make the state diverge.
	ErrCorruptCommand = errors.New("corrupt command")
	// ErrNewerFormat means that a newer version of weir wrote a snapshot or a command that cannot be skipped. That version
	// can still read it.
	ErrNewerFormat = durable.ErrNewerFormat
)

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

// Encode returns the command in its log format.
func (c *Command) Encode() ([]byte, error) { return NewCodec().Encode(c) }

// Encode returns c in its log format.
func (v Codec) Encode(c *Command) ([]byte, error) {
	k, err := v.kindOf(c.Change)
	if err != nil {
		return nil, err
	}
	level, err := v.FeatureLevel(c.Change)
	if err != nil {
		return nil, err
	}
	payload, err := json.Marshal(c.Change)
	if err != nil {
		return nil, fmt.Errorf("encode command %T: %w", c.Change, err)
	}
	if len(c.Actor) > maxActorLen || !utf8.ValidString(c.Actor) {
		return nil, fmt.Errorf("encode command: actor name %q is too long or not valid UTF-8", c.Actor)
	}
	var flags uint16
	if c.SkipIfUnknown {
		flags |= flagSkipIfUnknown
	}
	return encodeEnvelope(envelopeHeader{changeKind: k.WireID, featureLevel: level, flags: flags, requestID: c.RequestID, actor: c.Actor}, payload)
}

// envelopeHeader holds the fields of an encoded command that precede its JSON payload.
type envelopeHeader struct {
	changeKind, featureLevel, flags uint16
	requestID                       RequestID
	actor                           string
}

func encodeEnvelope(h envelopeHeader, payload []byte) ([]byte, error) {
	b := binary.BigEndian.AppendUint16(nil, commandMagic)
	b = binary.BigEndian.AppendUint16(b, h.changeKind)
	b = binary.BigEndian.AppendUint16(b, h.featureLevel)
	b = binary.BigEndian.AppendUint16(b, h.flags)
	b = append(b, h.requestID[:]...)
	b = append(append(b, byte(len(h.actor))), h.actor...)
	b = append(binary.BigEndian.AppendUint32(b, uint32(len(payload))), payload...)
	b = binary.BigEndian.AppendUint32(b, checksum(b))
	if len(b) > MaxCommandSize {
		return nil, fmt.Errorf("command too large: %d bytes, limit is %d", len(b), MaxCommandSize)
	}
	return b, nil
}

// decodeEnvelope validates an encoded command and returns its header and JSON payload.
func decodeEnvelope(b []byte) (h envelopeHeader, payload []byte, err error) {
	if len(b) > MaxCommandSize || len(b) < envelopeHeaderSize+1+4+4 || binary.BigEndian.Uint16(b) != commandMagic {
		return h, nil, fmt.Errorf("%w: bad magic number or size (%d bytes)", ErrCorruptCommand, len(b))
	}
	body := b[:len(b)-4]
	sum := binary.BigEndian.Uint32(b[len(b)-4:])
	if checksum(body) != sum {
		return h, nil, fmt.Errorf("%w: checksum mismatch", ErrCorruptCommand)
	}
	h.changeKind = binary.BigEndian.Uint16(b[2:])
	h.featureLevel = binary.BigEndian.Uint16(b[4:])
	h.flags = binary.BigEndian.Uint16(b[6:])
	copy(h.requestID[:], b[8:])
	rest := body[envelopeHeaderSize:]
	n := int(rest[0])
	rest = rest[1:]
	if len(rest) < n+4 {
		return h, nil, fmt.Errorf("%w: truncated actor name", ErrCorruptCommand)
	}
	h.actor = string(rest[:n])
	rest = rest[n:]
	if !utf8.ValidString(h.actor) || uint64(binary.BigEndian.Uint32(rest)) != uint64(len(rest)-4) {
		return h, nil, fmt.Errorf("%w: invalid actor name or payload length", ErrCorruptCommand)
	}
	return h, rest[4:], nil
}

// RequiredFeatureLevel returns the feature level that a node needs to apply an encoded command, or 0 if the command is
// skippable. Its error wraps ErrCorruptCommand.
func RequiredFeatureLevel(b []byte) (uint16, error) {
	h, _, err := decodeEnvelope(b)
	if err != nil || h.flags&flagSkipIfUnknown != 0 {
		return 0, err
	}
	return h.featureLevel, nil
}

// Decode parses a command from the log. Its errors wrap ErrCorruptCommand or ErrNewerFormat.
func Decode(b []byte) (Command, error) { return NewCodec().Decode(b) }

// Decode parses a command from the log, accepting only the kinds of change in v.
func (v Codec) Decode(b []byte) (Command, error) {
	h, payload, err := decodeEnvelope(b)
	if err != nil {
		return Command{}, err
	}
	c := Command{RequestID: h.requestID, Actor: h.actor, SkipIfUnknown: h.flags&flagSkipIfUnknown != 0}
	k := v.kindByWireID(h.changeKind)
	newest := v.HighestFeatureLevel()
	switch {
	case h.featureLevel > newest && c.SkipIfUnknown:
		return c, nil
	case h.featureLevel > newest:
		return Command{}, fmt.Errorf("%w: command type %d requires feature level %d, this binary supports up to %d",
			ErrNewerFormat, h.changeKind, h.featureLevel, newest)
	case k == nil:
		return Command{}, fmt.Errorf("%w: feature level %d has no command type %d", ErrCorruptCommand, h.featureLevel, h.changeKind)
	}
	c.Change = k.newChange()
	if decodeDocumentChange(payload, c.Change) {
		return c, nil
	}
	c.Change = k.newChange()
	if err := unmarshalStrict(payload, c.Change); err != nil {
		return Command{}, fmt.Errorf("%w: decode command type %d: %w", ErrCorruptCommand, h.changeKind, err)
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
		return errors.New("unexpected data after JSON value")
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
	list := make([]batchItem, 0, len(b))
	known := NewCodec()
	for _, c := range b {
		k, err := known.kindOf(c)
		if err == nil && k.WireID == batchWireID {
			err = errors.New("command batches cannot be nested")
		}
		if err != nil {
			return nil, err
		}
		text, err := json.Marshal(c)
		if err != nil {
			return nil, err
		}
		list = append(list, batchItem{k.WireID, text})
	}
	return json.Marshal(list)
}

// UnmarshalJSON decodes the output of MarshalJSON.
func (b *Batch) UnmarshalJSON(text []byte) error {
	var list []batchItem
	if err := unmarshalStrict(text, &list); err != nil {
		return err
	}
	known := NewCodec()
	for _, m := range list {
		k := known.kindByWireID(m.Kind)
		if k == nil || m.Kind == batchWireID {
			return fmt.Errorf("command type %d is not allowed in a batch", m.Kind)
		}
		c := k.newChange()
		if err := unmarshalStrict(m.Change, c); err != nil {
			return err
		}
		*b = append(*b, c)
	}
	return nil
}
