package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
)

// File format (all numbers are little-endian):
//
//	prologue   fixed size: magic, version, lengths, checksum of itself and the key
//	key text
//	two slots  each holds a header with its own checksum and sequence number. The
//	           valid slot with the higher number wins, so a header can be updated
//	           in place and a torn write leaves the previous one intact
//	body
const (
	magic         = "WEIRcach"
	formatVersion = 1
	prologueSize  = 32
	slotFixedSize = 112
	// slotPadding lets a header grow on revalidation.
	slotPadding = 96
	// maxSlotSize limits reads from a file whose length fields may be corrupt.
	maxSlotSize = 1 << 20
)

var (
	errNotCacheFile  = errors.New("not a cache file of weir")
	errCorruptHeader = errors.New("damaged header")
	errNewerFormat   = errors.New("written by a newer version of weir")
	errSizeMismatch  = errors.New("length differs from what its header says")
	errBodyChecksum  = errors.New("checksum of the body differs")
)

// castagnoli returns the CRC-32C table. Modern CPUs compute this checksum in hardware. Package crc32 builds the table
// only once.
func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// Meta is the metadata of a stored response. The store does not interpret it. Its slices must not be modified after it
// is passed in.
type Meta struct {
	Status int
	// Flags are defined by the caller.
	Flags uint32
	// StoredAt is when the response was received, FreshUntil is when it expires, and LastModified comes from its
	// header. All are Unix seconds.
	StoredAt, FreshUntil, LastModified int64
	// Age is the response's age on arrival, in seconds.
	Age int64
	// StaleWhileRevalidate and StaleIfError are the deadlines, in Unix seconds, for serving the entry during an update
	// and after an error.
	StaleWhileRevalidate, StaleIfError int64
	// Variant is the digest of the request headers that Vary names.
	Variant [16]byte
	Vary    []byte
	ETag    []byte
	// Header holds the response headers in the caller's encoding.
	Header []byte
}

// header is everything that precedes the body in a cache file.
type header struct {
	keyText    []byte
	slotSize   int
	bodyOffset int64
	bodyLen    int64
	bodySum    uint32
	sequence   uint64
	written    int64 // when the slot was written, in Unix nanoseconds
	meta       Meta
}

// size returns the number of bytes that m needs in a slot.
func (m *Meta) size() int { return slotFixedSize + len(m.Vary) + len(m.ETag) + len(m.Header) }

// slotSizeFor returns the slot size for a new file.
func slotSizeFor(m *Meta) int { return (m.size() + m.size()/8 + slotPadding) &^ 7 }

// computeLayout sets the slot size and body offset of a new file.
func (h *header) computeLayout() {
	h.slotSize = slotSizeFor(&h.meta)
	h.bodyOffset = int64(prologueSize + len(h.keyText) + 2*h.slotSize)
}

// appendPrologue appends the immutable start of a file.
func (h *header) appendPrologue(dst []byte) []byte {
	start := len(dst)
	dst = append(dst, magic...)
	dst = binary.LittleEndian.AppendUint32(dst, formatVersion)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(h.keyText)))
	dst = binary.LittleEndian.AppendUint32(dst, uint32(h.slotSize))
	dst = binary.LittleEndian.AppendUint32(dst, uint32(h.bodyOffset))
	dst = binary.LittleEndian.AppendUint32(dst, prologueSum(dst[start:], h.keyText))
	dst = binary.LittleEndian.AppendUint32(dst, 0)
	return append(dst, h.keyText...)
}

func prologueSum(fixed, keyText []byte) uint32 {
	return crc32.Update(crc32.Checksum(fixed[:24], castagnoli()), castagnoli(), keyText)
}

// appendSlot appends a header slot. Its checksum is seeded with the prologue's, so a slot is valid only in its own
// file.
func (h *header) appendSlot(dst []byte, seed uint32) []byte {
	start, m := len(dst), &h.meta
	u32, u64 := binary.LittleEndian.AppendUint32, binary.LittleEndian.AppendUint64
	dst = u32(dst, 0) // checksum, filled in below
	dst = u32(dst, uint32(m.size()))
	dst = u64(dst, h.sequence)
	dst = u64(dst, uint64(h.written))
	dst = u64(dst, uint64(h.bodyLen))
	dst = u32(dst, h.bodySum)
	dst = u32(dst, m.Flags)
	for _, n := range [...]int64{m.StoredAt, m.FreshUntil, m.LastModified, m.Age, m.StaleWhileRevalidate, m.StaleIfError} {
		dst = u64(dst, uint64(n))
	}
	dst = u32(dst, uint32(m.Status)|uint32(len(m.Vary))<<16)
	dst = u32(dst, uint32(len(m.ETag)))
	dst = append(dst, m.Variant[:]...)
	dst = append(dst, m.Vary...)
	dst = append(dst, m.ETag...)
	dst = append(dst, m.Header...)
	sum := crc32.Update(seed, castagnoli(), dst[start+4:])
	binary.LittleEndian.PutUint32(dst[start:], sum)
	return dst
}

// prologueInfo is a parsed prologue.
type prologueInfo struct {
	textLen, slotSize, bodyOffset int
	sum                           uint32
}

// hasCacheMagic reports whether b could be the start of a cache file: the magic string, a prefix of it, or the zeros
// that a power loss leaves in unwritten files. Another program's file in that state is worthless too.
func hasCacheMagic(b []byte) bool {
	n := min(len(b), len(magic))
	return string(b[:n]) == magic[:n] || string(b[:n]) == zeroMagic[:n]
}

const zeroMagic = "\x00\x00\x00\x00\x00\x00\x00\x00"

// parsePrologue parses the first bytes of a file.
func parsePrologue(b []byte) (p prologueInfo, err error) {
	if !hasCacheMagic(b) {
		return p, errNotCacheFile
	}
	if len(b) < prologueSize || b[0] == 0 {
		return p, errCorruptHeader
	}
	if binary.LittleEndian.Uint32(b[8:]) > formatVersion {
		return p, errNewerFormat
	}
	p.textLen = int(binary.LittleEndian.Uint32(b[12:]))
	p.slotSize = int(binary.LittleEndian.Uint32(b[16:]))
	p.bodyOffset = int(binary.LittleEndian.Uint32(b[20:]))
	p.sum = binary.LittleEndian.Uint32(b[24:])
	if p.textLen > MaxKeyLen || p.slotSize < slotFixedSize || p.slotSize > maxSlotSize ||
		p.bodyOffset != prologueSize+p.textLen+2*p.slotSize {
		return p, errCorruptHeader
	}
	return p, nil
}

// parseHeader parses everything before the body. b must hold all of it, and the result aliases b.
func parseHeader(b []byte) (h header, err error) {
	p, err := parsePrologue(b)
	if err != nil {
		return h, err
	}
	if len(b) < p.bodyOffset {
		return h, errSizeMismatch
	}
	h.keyText = b[prologueSize : prologueSize+p.textLen]
	if prologueSum(b, h.keyText) != p.sum {
		return h, errCorruptHeader
	}
	first := prologueSize + p.textLen
	newest, found := header{}, false
	for i := range 2 {
		at := first + i*p.slotSize
		if s, ok := parseSlot(b[at:at+p.slotSize], p.sum); ok && (!found || s.sequence > newest.sequence) {
			newest, found = s, true
		}
	}
	if !found {
		return h, errCorruptHeader
	}
	newest.keyText, newest.slotSize, newest.bodyOffset = h.keyText, p.slotSize, int64(p.bodyOffset)
	return newest, nil
}

// parseSlot parses one slot. ok is false if it is empty or torn.
func parseSlot(b []byte, seed uint32) (h header, ok bool) {
	u32 := func(at int) uint32 { return binary.LittleEndian.Uint32(b[at:]) }
	u64 := func(at int) int64 { return int64(binary.LittleEndian.Uint64(b[at:])) }
	used := int(u32(4))
	if used < slotFixedSize || used > len(b) || crc32.Update(seed, castagnoli(), b[4:used]) != u32(0) {
		return h, false
	}
	h.sequence, h.written, h.bodyLen, h.bodySum = uint64(u64(8)), u64(16), u64(24), u32(32)
	m := &h.meta
	m.Flags = u32(36)
	m.StoredAt, m.FreshUntil, m.LastModified = u64(40), u64(48), u64(56)
	m.Age, m.StaleWhileRevalidate, m.StaleIfError = u64(64), u64(72), u64(80)
	m.Status = int(u32(88) & 0xffff)
	vary, etag := int(u32(88)>>16), int(u32(92))
	copy(m.Variant[:], b[96:slotFixedSize])
	rest := b[slotFixedSize:used]
	if vary+etag > len(rest) || h.bodyLen < 0 {
		return h, false
	}
	m.Vary, m.ETag, m.Header = rest[:vary:vary], rest[vary:vary+etag:vary+etag], rest[vary+etag:]
	return h, true
}

// cloneSlices copies m's slices, so that the caller of Begin can reuse its buffers.
func (m *Meta) cloneSlices() {
	all := make([]byte, 0, len(m.Vary)+len(m.ETag)+len(m.Header))
	clone := func(p []byte) []byte {
		start := len(all)
		all = append(all, p...)
		return all[start:len(all):len(all)]
	}
	m.Vary, m.ETag, m.Header = clone(m.Vary), clone(m.ETag), clone(m.Header)
}

// withinLimits reports whether m and keyText fit the file format.
func (m *Meta) withinLimits(keyText []byte) bool {
	return len(keyText) <= MaxKeyLen && len(m.Vary) < 1<<16 && slotSizeFor(m) <= maxSlotSize && m.Status >= 0 && m.Status < 1<<16
}

func (h *header) matchesKeyText(keyText []byte) bool { return bytes.Equal(h.keyText, keyText) }
