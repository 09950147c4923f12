package store

import (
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
	magic               = "WEIRcach"
	formatVersion       = 1
	filePrologueSize    = 32
	headerSlotFixedSize = 112
	// headerSlotSpareBytes is the spare bytes in a header slot, so that revalidation can enlarge the header in place.
	headerSlotSpareBytes = 96
	// maxHeaderSlotSize is the largest header slot of a cache file, in bytes. It limits reads from a file whose length fields
	// may be corrupt.
	maxHeaderSlotSize = 1 << 20
)

var (
	errNotCacheFile  = errors.New("not a weir cache file")
	errCorruptHeader = errors.New("corrupt cache file header")
	errNewerFormat   = errors.New("cache file was written by a newer version of weir")
	errSizeMismatch  = errors.New("file size does not match the cache file header")
	errBodyChecksum  = errors.New("body checksum mismatch")
)

// castagnoli returns the CRC-32C table. Modern CPUs compute this checksum in hardware. Package crc32 builds the table
// only once.
func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// Meta is the metadata of a stored response. The store does not interpret it. Its slices must not be modified after it
// is passed in.
type Meta struct {
	Status int
	// Flags are caching flags, such as must-revalidate, that package cache defines.
	Flags uint32
	// StoredAt is when the response was received, FreshUntil is when it expires, and LastModified comes from its
	// header. All are Unix seconds.
	StoredAt, FreshUntil, LastModified int64
	// Age is the response's age on arrival, in seconds.
	Age int64
	// StaleWhileRevalidate and StaleIfError are the deadlines, in Unix seconds, for serving the entry during an update
	// and after an error.
	StaleWhileRevalidate, StaleIfError int64
	// VariantDigest is the digest of the request headers that Vary names.
	VariantDigest [16]byte
	Vary          []byte
	ETag          []byte
	// Header holds the response headers in the caller's encoding.
	Header []byte
}

// fileHeader is everything that precedes the body in a cache file.
type fileHeader struct {
	keyText      []byte
	slotSize     int
	bodyOffset   int64
	bodyLen      int64
	bodyChecksum uint32
	slotSequence uint64
	writtenAt    int64 // when this header was written to the cache file, in Unix nanoseconds
	meta         Meta
}

// encodedSize returns the number of bytes that m needs in a header slot of a cache file.
func (m *Meta) encodedSize() int {
	return headerSlotFixedSize + len(m.Vary) + len(m.ETag) + len(m.Header)
}

func headerSlotSizeFor(m *Meta) int {
	return (m.encodedSize() + m.encodedSize()/8 + headerSlotSpareBytes) &^ 7
}

// computeLayout sets the slot size and body offset of a new file.
func (h *fileHeader) computeLayout() {
	h.slotSize = headerSlotSizeFor(&h.meta)
	h.bodyOffset = int64(filePrologueSize + len(h.keyText) + 2*h.slotSize)
}

// appendPrologue appends the immutable start of a cache file, which precedes its two header slots.
func (h *fileHeader) appendPrologue(dst []byte) []byte {
	start := len(dst)
	dst = append(dst, magic...)
	dst = binary.LittleEndian.AppendUint32(dst, formatVersion)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(h.keyText)))
	dst = binary.LittleEndian.AppendUint32(dst, uint32(h.slotSize))
	dst = binary.LittleEndian.AppendUint32(dst, uint32(h.bodyOffset))
	dst = binary.LittleEndian.AppendUint32(dst, prologueChecksum(dst[start:], h.keyText))
	dst = binary.LittleEndian.AppendUint32(dst, 0)
	return append(dst, h.keyText...)
}

func prologueChecksum(fixed, keyText []byte) uint32 {
	return crc32.Update(crc32.Checksum(fixed[:24], castagnoli()), castagnoli(), keyText)
}

// appendSlot appends a header slot. Its checksum is seeded with the prologue's, so a slot is valid only in its own
// file.
func (h *fileHeader) appendSlot(dst []byte, seed uint32) []byte {
	start := len(dst)
	m := &h.meta
	u32 := binary.LittleEndian.AppendUint32
	u64 := binary.LittleEndian.AppendUint64
	dst = u32(dst, 0) // checksum, filled in below
	dst = u32(dst, uint32(m.encodedSize()))
	dst = u64(dst, h.slotSequence)
	dst = u64(dst, uint64(h.writtenAt))
	dst = u64(dst, uint64(h.bodyLen))
	dst = u32(dst, h.bodyChecksum)
	dst = u32(dst, m.Flags)
	for _, n := range [...]int64{m.StoredAt, m.FreshUntil, m.LastModified, m.Age, m.StaleWhileRevalidate, m.StaleIfError} {
		dst = u64(dst, uint64(n))
	}
	dst = u32(dst, uint32(m.Status)|uint32(len(m.Vary))<<16)
	dst = u32(dst, uint32(len(m.ETag)))
	dst = append(dst, m.VariantDigest[:]...)
	dst = append(dst, m.Vary...)
	dst = append(dst, m.ETag...)
	dst = append(dst, m.Header...)
	sum := crc32.Update(seed, castagnoli(), dst[start+4:])
	binary.LittleEndian.PutUint32(dst[start:], sum)
	return dst
}

// prologueInfo holds the section lengths and the checksum parsed from the fixed-size start of a cache file.
type prologueInfo struct {
	keyTextLen, slotSize, bodyOffset int
	checksum                         uint32
}

// hasCacheMagic reports whether b could be the start of a cache file: the magic string, a prefix of it, or the zeros
// that a power loss leaves in unwritten files. If another program's file matches this way, its contents are lost
// anyway.
func hasCacheMagic(b []byte) bool {
	n := min(len(b), len(magic))
	return string(b[:n]) == magic[:n] || string(b[:n]) == zeroMagic[:n]
}

const zeroMagic = "\x00\x00\x00\x00\x00\x00\x00\x00"

func parsePrologue(b []byte) (p prologueInfo, err error) {
	if !hasCacheMagic(b) {
		return p, errNotCacheFile
	}
	if len(b) < filePrologueSize || b[0] == 0 {
		return p, errCorruptHeader
	}
	if binary.LittleEndian.Uint32(b[8:]) > formatVersion {
		return p, errNewerFormat
	}
	p.keyTextLen = int(binary.LittleEndian.Uint32(b[12:]))
	p.slotSize = int(binary.LittleEndian.Uint32(b[16:]))
	p.bodyOffset = int(binary.LittleEndian.Uint32(b[20:]))
	p.checksum = binary.LittleEndian.Uint32(b[24:])
	if p.keyTextLen > MaxKeyLen || p.slotSize < headerSlotFixedSize || p.slotSize > maxHeaderSlotSize ||
		p.bodyOffset != filePrologueSize+p.keyTextLen+2*p.slotSize {
		return p, errCorruptHeader
	}
	return p, nil
}

// parseHeader parses everything before the body. b must hold all of it, and the result aliases b.
func parseHeader(b []byte) (h fileHeader, err error) {
	p, err := parsePrologue(b)
	if err != nil {
		return h, err
	}
	if len(b) < p.bodyOffset {
		return h, errSizeMismatch
	}
	h.keyText = b[filePrologueSize : filePrologueSize+p.keyTextLen]
	if prologueChecksum(b, h.keyText) != p.checksum {
		return h, errCorruptHeader
	}
	first := filePrologueSize + p.keyTextLen
	newest := fileHeader{}
	found := false
	for i := range 2 {
		at := first + i*p.slotSize
		if s, ok := parseHeaderSlot(b[at:at+p.slotSize], p.checksum); ok && (!found || s.slotSequence > newest.slotSequence) {
			newest = s
			found = true
		}
	}
	if !found {
		return h, errCorruptHeader
	}
	newest.keyText = h.keyText
	newest.slotSize = p.slotSize
	newest.bodyOffset = int64(p.bodyOffset)
	return newest, nil
}

// parseHeaderSlot parses one of the two header slots of a cache file. ok is false if it is empty or only partly written.
func parseHeaderSlot(b []byte, seed uint32) (h fileHeader, ok bool) {
	u32 := func(at int) uint32 { return binary.LittleEndian.Uint32(b[at:]) }
	u64 := func(at int) int64 { return int64(binary.LittleEndian.Uint64(b[at:])) }
	used := int(u32(4))
	if used < headerSlotFixedSize || used > len(b) || crc32.Update(seed, castagnoli(), b[4:used]) != u32(0) {
		return h, false
	}
	h.slotSequence = uint64(u64(8))
	h.writtenAt = u64(16)
	h.bodyLen = u64(24)
	h.bodyChecksum = u32(32)
	m := &h.meta
	m.Flags = u32(36)
	m.StoredAt = u64(40)
	m.FreshUntil = u64(48)
	m.LastModified = u64(56)
	m.Age = u64(64)
	m.StaleWhileRevalidate = u64(72)
	m.StaleIfError = u64(80)
	m.Status = int(u32(88) & 0xffff)
	vary := int(u32(88) >> 16)
	etag := int(u32(92))
	copy(m.VariantDigest[:], b[96:headerSlotFixedSize])
	rest := b[headerSlotFixedSize:used]
	if vary+etag > len(rest) || h.bodyLen < 0 {
		return h, false
	}
	m.Vary = rest[:vary:vary]
	m.ETag = rest[vary : vary+etag : vary+etag]
	m.Header = rest[vary+etag:]
	return h, true
}

// cloneSlices copies m's slices, so that the caller of BeginFill can reuse its buffers.
func (m *Meta) cloneSlices() {
	all := make([]byte, 0, len(m.Vary)+len(m.ETag)+len(m.Header))
	clone := func(p []byte) []byte {
		start := len(all)
		all = append(all, p...)
		return all[start:len(all):len(all)]
	}
	m.Vary = clone(m.Vary)
	m.ETag = clone(m.ETag)
	m.Header = clone(m.Header)
}

// fitsFileFormat reports whether m and keyText fit the file format.
func (m *Meta) fitsFileFormat(keyText []byte) bool {
	return len(keyText) <= MaxKeyLen && len(m.Vary) < 1<<16 && headerSlotSizeFor(m) <= maxHeaderSlotSize && m.Status >= 0 && m.Status < 1<<16
}
