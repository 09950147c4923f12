package http2

import (
	"slices"
	"strconv"
	"sync"
)

// An Encoder is the HPACK encoder (RFC 7541) for one direction of a connection. It adds a field to the dynamic table
// only when the field recurs soon, so one-off values do not evict useful entries. It is not safe for concurrent use and
// does not allocate in steady state. The zero value is ready to use.
type Encoder struct {
	table             *dynamicTable // HPACK dynamic table; nil while it is empty
	tableSizeLimit    uint32        // the peer's SETTINGS_HEADER_TABLE_SIZE; the default of 4096 applies while hasTableSizeLimit is false
	hasTableSizeLimit bool
	minTableSizeLimit uint32        // smallest table size limit since the last header block; it must be signaled to the peer
	sizeUpdatePending bool          // the next header block must start with an HPACK dynamic table size update
	recentFieldHashes [16][4]uint32 // set-associative cache of recent field hashes, newest first
}

var dynamicTablePool = sync.Pool{New: func() any { return newDynamicTable() }}

// SetTableSizeLimit applies the peer's SETTINGS_HEADER_TABLE_SIZE.
func (e *Encoder) SetTableSizeLimit(n uint32) {
	n = min(n, maxTableSize)
	if !e.hasTableSizeLimit {
		e.hasTableSizeLimit = true
		e.tableSizeLimit = maxTableSize
	}
	if n == e.tableSizeLimit {
		return
	}
	if !e.sizeUpdatePending || n < e.minTableSizeLimit {
		e.minTableSizeLimit = n
	}
	e.sizeUpdatePending = true
	e.tableSizeLimit = n
	if e.table != nil {
		e.table.resize(int(n))
	}
}

// FreeDynamicTable releases the dynamic table. The next block instructs the peer to clear its copy.
func (e *Encoder) FreeDynamicTable() {
	if e.table == nil {
		return
	}
	if !e.hasTableSizeLimit {
		e.hasTableSizeLimit = true
		e.tableSizeLimit = maxTableSize
	}
	e.table.clear()
	dynamicTablePool.Put(e.table)
	e.table = nil
	e.sizeUpdatePending = true
	e.minTableSizeLimit = 0
	clear(e.recentFieldHashes[:])
}

// Begin starts a header block, appending any pending table size updates.
func (e *Encoder) Begin(dst []byte) []byte {
	if e.table == nil {
		e.table = dynamicTablePool.Get().(*dynamicTable)
		if e.hasTableSizeLimit {
			e.table.resize(int(e.tableSizeLimit))
		}
	}
	if e.sizeUpdatePending {
		if e.minTableSizeLimit < e.tableSizeLimit {
			dst = appendInt(dst, 5, 0x20, uint64(e.minTableSizeLimit))
		}
		dst = appendInt(dst, 5, 0x20, uint64(e.tableSizeLimit))
		e.sizeUpdatePending = false
	}
	return dst
}

// AppendIndexed appends an entry of the static table.
func (e *Encoder) AppendIndexed(dst []byte, index uint64) []byte {
	return appendInt(dst, 7, 0x80, index)
}

// AppendStatus appends the :status pseudo-header.
func (e *Encoder) AppendStatus(dst []byte, status int) []byte {
	if i := slices.Index(staticStatuses[:], status); i >= 0 {
		return e.AppendIndexed(dst, staticStatus200+uint64(i))
	}
	var text [8]byte
	return e.Append(dst, []byte(":status"), strconv.AppendInt(text[:0], int64(status), 10))
}

// Append appends a field, whose name must be in lower case. Sensitive fields are encoded as never indexed, which also
// binds intermediaries (RFC 7541, 7.1).
func (e *Encoder) Append(dst []byte, name, value []byte) []byte {
	static := staticNameIndex(name)
	if isSensitive(static) {
		return appendLiteral(dst, neverIndexed, static, name, value)
	}
	t := e.table
	n, fieldHash := t.hash(name, value)
	fieldIndex, nameIndex := t.find(n, fieldHash, name, value)
	if fieldIndex != 0 {
		return appendInt(dst, 7, 0x80, fieldIndex)
	}
	if static != 0 {
		nameIndex = static
	}
	if !e.seenRecently(fieldHash) || !t.fits(name, value) {
		return appendLiteral(dst, notIndexed, nameIndex, name, value)
	}
	dst = appendLiteral(dst, incrementalIndexing, nameIndex, name, value)
	t.add(n, fieldHash, name, value)
	return dst
}

// seenRecently records a field hash and reports whether it was already recorded. The cache is four-way associative so
// that two fields that always occur together do not keep evicting each other.
func (e *Encoder) seenRecently(fieldHash uint32) bool {
	set := &e.recentFieldHashes[fieldHash/2%uint32(len(e.recentFieldHashes))]
	if slices.Contains(set[:], fieldHash) {
		return true
	}
	copy(set[1:], set[:])
	set[0] = fieldHash
	return false
}

// isSensitive reports whether the header with this static table index may contain credentials.
func isSensitive(static uint64) bool {
	switch static {
	case 23, 32, 49, 55: // authorization, cookie, proxy-authorization, set-cookie
		return true
	}
	return false
}

// Literal field representations (RFC 7541, 6.2).
const (
	incrementalIndexing = 0x40 // adds the field to the dynamic table
	notIndexed          = 0x00
	neverIndexed        = 0x10
)

// appendLiteral appends a literal field. A nonzero index refers to the name in the HPACK table; otherwise the name is
// written out.
func appendLiteral(dst []byte, form byte, index uint64, name, value []byte) []byte {
	prefix := uint8(4)
	if form == incrementalIndexing {
		prefix = 6
	}
	dst = appendInt(dst, prefix, form, index)
	if index == 0 {
		dst = appendInt(dst, 7, 0, uint64(len(name)))
		dst = append(dst, name...)
	}
	dst = appendInt(dst, 7, 0, uint64(len(value)))
	return append(dst, value...)
}

// appendInt appends a prefixed integer (RFC 7541, 5.1).
func appendInt(dst []byte, prefix uint8, pattern byte, n uint64) []byte {
	limit := uint64(1)<<prefix - 1
	if n < limit {
		return append(dst, pattern|byte(n))
	}
	dst = append(dst, pattern|byte(limit))
	for n -= limit; n >= 0x80; n >>= 7 {
		dst = append(dst, byte(n)|0x80)
	}
	return append(dst, byte(n))
}
