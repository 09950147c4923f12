package request

import (
	"slices"

	"github.com/weir-lb/weir/internal/ascii"
)

// Span is a range of offsets into a Header's buffer. Unlike a slice, it stays valid when the buffer grows.
type Span struct{ Off, End uint32 }

// Len returns the length in bytes.
func (s Span) Len() int { return int(s.End - s.Off) }

// HeaderField is one header line as received.
type HeaderField struct {
	Name, Value    Span
	LineEnd        uint32   // offset just past the line terminator
	ID             HeaderID // HeaderOther if the name has no HeaderID constant
	SkipForwarding bool     // do not forward; see Header.IsForwardingSkipped
}

// Header is the ordered list of a message's header fields, stored as spans of the received bytes. Adjacent unchanged
// fields can be forwarded with a single copy.
type Header struct {
	Buf    []byte
	Fields []HeaderField
	// AllLinesEndInCRLF is true if every value is directly followed by CR LF, so that lines can be copied verbatim.
	AllLinesEndInCRLF bool
	// presentIDs holds the known headers that occur at least once, and repeatedIDs those that occur more than once.
	presentIDs, repeatedIDs HeaderSet
	skippedIDs              HeaderSet            // known headers that are not forwarded
	firstIndexByID          [numHeaderIDs]uint16 // index of the first field for each ID in presentIDs
}

// HeaderSet is a bit set of HeaderIDs.
type HeaderSet uint64

// NewHeaderSet returns a set of the given IDs.
func NewHeaderSet(ids ...HeaderID) (s HeaderSet) {
	for _, id := range ids {
		s |= id.bit()
	}
	return s
}

// Has reports whether id is in the set.
func (s HeaderSet) Has(id HeaderID) bool { return s&id.bit() != 0 }

func (id HeaderID) bit() HeaderSet { return 1 << (id & 63) }

// Reset removes all fields and sets the buffer that spans refer to.
func (h *Header) Reset(buf []byte) {
	h.Buf = buf
	h.AllLinesEndInCRLF = true
	h.Fields = h.Fields[:0]
	h.presentIDs = 0
	h.repeatedIDs = 0
	h.skippedIDs = 0
}

// Bytes returns the bytes of a span.
func (h *Header) Bytes(s Span) []byte { return h.Buf[s.Off:s.End:s.End] }

// Name returns a field's name as received.
func (h *Header) Name(f *HeaderField) []byte { return h.Bytes(f.Name) }

// Value returns a field's value without surrounding whitespace.
func (h *Header) Value(f *HeaderField) []byte { return h.Bytes(f.Value) }

// Append adds a field whose bytes are already in the buffer.
func (h *Header) Append(f HeaderField) { *h.AppendEmpty(f.ID) = f }

// AppendEmpty adds a field with the given ID, which may be HeaderOther, and returns it for the caller to fill in. Its
// bytes must already be in the buffer.
func (h *Header) AppendEmpty(id HeaderID) *HeaderField {
	n := len(h.Fields)
	if n == cap(h.Fields) {
		h.Fields = append(h.Fields, HeaderField{})
	}
	h.Fields = h.Fields[:n+1]
	if id != HeaderOther {
		h.indexField(id, n)
	}
	f := &h.Fields[n]
	f.ID = id
	f.SkipForwarding = false
	return f
}

// indexField records the first position of a known header, or marks it as repeated.
func (h *Header) indexField(id HeaderID, at int) {
	if h.presentIDs.Has(id) {
		h.repeatedIDs |= id.bit()
		return
	}
	h.presentIDs |= id.bit()
	h.firstIndexByID[id] = uint16(at)
}

// Add copies name and value to the end of the buffer and adds them as a field.
func (h *Header) Add(name, value []byte) { addField(h, name, value) }

// AddString is like Add but takes strings.
func (h *Header) AddString(name, value string) { addField(h, name, value) }

// Insert is like Add, but puts the field at position at and returns it.
func (h *Header) Insert(at int, name string, value []byte) HeaderField {
	addField(h, name, value)
	last := len(h.Fields) - 1
	f := h.Fields[last]
	if at < last {
		h.Fields = slices.Insert(h.Fields[:last], at, f)
		h.reindex()
	}
	return f
}

// DeleteFunc removes the fields for which del returns true. It returns the position of the first one, or -1.
func (h *Header) DeleteFunc(del func(*HeaderField) bool) (first int) {
	first = -1
	for i := len(h.Fields) - 1; i >= 0; i-- {
		if del(&h.Fields[i]) {
			first = i
			h.Fields = slices.Delete(h.Fields, i, i+1)
		}
	}
	h.reindex()
	return first
}

func (h *Header) reindex() {
	h.presentIDs = 0
	h.repeatedIDs = 0
	for i := range h.Fields {
		if id := h.Fields[i].ID; id != HeaderOther {
			h.indexField(id, i)
		}
	}
}

func addField[N, V string | []byte](h *Header, name N, value V) {
	at := uint32(len(h.Buf))
	h.Buf = append(h.Buf, name...)
	span := Span{at, uint32(len(h.Buf))}
	h.Buf = append(h.Buf, ": "...)
	h.Buf = append(h.Buf, value...)
	h.Buf = append(h.Buf, "\r\n"...)
	end := uint32(len(h.Buf))
	h.Append(HeaderField{Name: span, Value: Span{span.End + 2, end - 2}, LineEnd: end, ID: LookupHeaderID(h.Bytes(span))})
}

// Has reports whether a known header is present.
func (h *Header) Has(id HeaderID) bool { return h.presentIDs.Has(id) }

// PresentIDs returns the set of known headers that are present.
func (h *Header) PresentIDs() HeaderSet { return h.presentIDs }

// RepeatedIDs returns the set of known headers that occur more than once.
func (h *Header) RepeatedIDs() HeaderSet { return h.repeatedIDs }

// Get returns the first value of a known header.
func (h *Header) Get(id HeaderID) ([]byte, bool) {
	if !h.presentIDs.Has(id) {
		return nil, false
	}
	return h.Value(&h.Fields[h.firstIndexByID[id]]), true
}

// WillForward reports whether a known header is present and will be forwarded. h may be nil.
func (h *Header) WillForward(id HeaderID) bool {
	if h == nil || !h.presentIDs.Has(id) || h.skippedIDs.Has(id) {
		return false
	}
	if !h.repeatedIDs.Has(id) {
		return !h.Fields[h.firstIndexByID[id]].SkipForwarding
	}
	for i := int(h.firstIndexByID[id]); i < len(h.Fields); i++ {
		if f := &h.Fields[i]; f.ID == id && !f.SkipForwarding {
			return true
		}
	}
	return false
}

// IsForwardingSkipped reports whether f is excluded from forwarding because it is hop-by-hop, hidden or replaced.
func (h *Header) IsForwardingSkipped(f *HeaderField) bool {
	return f.SkipForwarding || h.skippedIDs.Has(f.ID)
}

// Index returns the index of the first field with the given ID, or -1.
func (h *Header) Index(id HeaderID) int {
	if !h.presentIDs.Has(id) {
		return -1
	}
	return int(h.firstIndexByID[id])
}

// Find returns the first value of the header with the given case-insensitive name.
func (h *Header) Find(name []byte) ([]byte, bool) {
	if id := LookupHeaderID(name); id != HeaderOther {
		return h.Get(id)
	}
	for i := range h.Fields {
		if f := &h.Fields[i]; f.ID == HeaderOther && EqualFold(h.Name(f), name) {
			return h.Value(f), true
		}
	}
	return nil, false
}

// SkipForwarding excludes all fields with the given ID from forwarding.
func (h *Header) SkipForwarding(id HeaderID) { h.skippedIDs |= id.bit() }

// SkipForwardingSet is like SkipForwarding for a set of IDs.
func (h *Header) SkipForwardingSet(ids HeaderSet) { h.skippedIDs |= ids }

// ClearForwardingSkips makes all fields eligible for forwarding again.
func (h *Header) ClearForwardingSkips() {
	h.skippedIDs = 0
	for i := range h.Fields {
		h.Fields[i].SkipForwarding = false
	}
}

// SkipForwardingByName excludes all fields with the given case-insensitive name from forwarding.
func (h *Header) SkipForwardingByName(name []byte) {
	if id := LookupHeaderID(name); id != HeaderOther {
		h.SkipForwarding(id)
		return
	}
	h.SkipForwardingUnknownName(name)
}

// SkipForwardingUnknownName is SkipForwardingByName for a name that has no HeaderID.
func (h *Header) SkipForwardingUnknownName(name []byte) {
	for i := range h.Fields {
		if f := &h.Fields[i]; f.ID == HeaderOther && EqualFold(h.Name(f), name) {
			f.SkipForwarding = true
		}
	}
}

// AppendFields appends all unskipped fields to dst, copying adjacent unchanged lines at once.
func (h *Header) AppendFields(dst []byte) []byte {
	if !h.AllLinesEndInCRLF {
		return h.appendNormalized(dst)
	}
	for i := 0; i < len(h.Fields); {
		if h.IsForwardingSkipped(&h.Fields[i]) {
			i++
			continue
		}
		from := h.Fields[i].Name.Off
		end := h.Fields[i].LineEnd
		for i++; i < len(h.Fields) && !h.IsForwardingSkipped(&h.Fields[i]) && h.Fields[i].Name.Off == end; i++ {
			end = h.Fields[i].LineEnd
		}
		dst = append(dst, h.Buf[from:end]...)
	}
	return dst
}

// appendNormalized serializes each field separately, for headers whose lines cannot be copied verbatim.
func (h *Header) appendNormalized(dst []byte) []byte {
	for i := range h.Fields {
		f := &h.Fields[i]
		if h.IsForwardingSkipped(f) {
			continue
		}
		dst = append(dst, h.Name(f)...)
		dst = append(dst, ": "...)
		dst = append(dst, h.Value(f)...)
		dst = append(dst, "\r\n"...)
	}
	return dst
}

// EqualFold reports whether a and b are equal, ignoring ASCII case.
func EqualFold[T string | []byte](a []byte, b T) bool {
	if len(a) != len(b) {
		return false
	}
	for i, c := range a {
		if d := b[i]; c != d && ascii.LowerByte(c) != ascii.LowerByte(d) {
			return false
		}
	}
	return true
}
